//go:build unix

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/pgstore"
)

func TestDoctorChecksAnAdministratorsTable(t *testing.T) {
	t.Parallel()
	role := fmt.Sprintf("d%d", storeCount.Add(1))
	database().Query("CREATE ROLE " + role + " LOGIN; CREATE ROLE " + role + "_app LOGIN")
	database().Query("CREATE DATABASE " + role + " ENCODING 'LATIN1' TEMPLATE template0")
	admin := connectSQL(t, "postgres://postgres@"+database().Addr()+"/"+role)
	columns, _, _ := strings.Cut(pgstore.Schema, " WITH (")
	step := func(sql string, want map[string][2]string) {
		t.Helper()
		execSQL(t, admin, strings.ReplaceAll(sql, "$role", role))
		found := examine(t, "postgres://"+role+"@"+database().Addr()+"/"+role)
		for check, w := range want {
			if got := found[check]; got.result != w[0] || !strings.Contains(got.reason, w[1]) {
				t.Errorf("%s = %+v, want %s: %s", check, got, w[0], w[1])
			}
		}
	}
	step(columns+` PARTITION BY LIST (name); CREATE UNLOGGED TABLE rest PARTITION OF redlatch_locks DEFAULT;
		GRANT SELECT, INSERT, UPDATE ON redlatch_locks TO $role, $role_app; ALTER ROLE $role_app SET client_encoding = 'utf-8'`,
		map[string][2]string{"lock": {"warn", "DELETE"}, "durability": {"warn", "unlogged"}, "encoding": {"fail", "LATIN1, UTF8"}})
	step(`GRANT DELETE ON redlatch_locks TO $role; ALTER ROLE $role SET client_encoding = 'UTF8';
		ALTER TABLE redlatch_locks ENABLE ROW LEVEL SECURITY; CREATE POLICY locks ON redlatch_locks USING (name LIKE 'doctor/%')`,
		map[string][2]string{"lock": {"warn", "row-level security"}, "encoding": {"warn", "LATIN1"}})
	step(`ALTER POLICY locks ON redlatch_locks USING (true)`, map[string][2]string{"lock": {"ok", "test lock"}})
}
