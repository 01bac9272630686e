package mysqlstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// schema1 is the table that released stores have created, so it must never change. Schema adds
// only an index, which they ignore.
const schema1 = `(name VARBINARY(200) NOT NULL PRIMARY KEY, version BIGINT NOT NULL, expires BIGINT NOT NULL, queue MEDIUMBLOB NOT NULL)
	ENGINE=InnoDB COMMENT='redlatch schema 1'`

func TestSchemaVersion1(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	show := func(create string) (definition string) {
		exec(t, db, create)
		must(t, db.QueryRow("SHOW CREATE TABLE redlatch_locks").Scan(new(string), &definition))
		exec(t, db, "DROP TABLE redlatch_locks")
		return definition
	}
	if got, want := show(Schema), show("CREATE TABLE redlatch_locks "+strings.Replace(schema1, "NULL)", "NULL, INDEX (expires))", 1)); got != want {
		t.Errorf("Schema creates\n%s\nwant\n%s", got, want)
	}

	exec(t, db, "CREATE TABLE redlatch_locks "+schema1)
	exec(t, db, `INSERT INTO redlatch_locks VALUES ('', 1, 4102444800000000, '{}'),
		('sealed', 5, 4102444860000000, '{"v":1,"at":1,"last":1,"seal":{"until":4102444800000000,"value":"b2s="}}')`)
	s := storeOn(t, db, Options{})
	if q, err := s.Inspect(t.Context(), "sealed"); err != nil || q.Seal().Value != "ok" {
		t.Errorf("Inspect = %+v, %v; want the seal", q, err)
	}
	if st := join(t, s, "new", claim(), lease.Held); st.Ticket <= 4102444800000000 {
		t.Errorf("ticket %d is not above the floor", st.Ticket)
	}
}

func TestTableDefinitionIsChecked(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	for i, tc := range []struct{ old, new, problem string }{
		{"VARBINARY(200)", "VARCHAR(200)", "name VARBINARY(200)"},
		{"VARBINARY(200)", "BINARY(200)", "name VARBINARY(200)"},
		{"VARBINARY(200)", "VARBINARY(100)", "name VARBINARY(200)"},
		{"MEDIUMBLOB", "BLOB", "queue MEDIUMBLOB"},
		{"version BIGINT", "version INT", "version BIGINT"},
		{"version BIGINT NOT NULL", "version BIGINT AS (1) STORED", "version BIGINT"},
		{"expires", "until_time", "expires BIGINT"},
		{"InnoDB", "MyISAM", "not MyISAM"},
		{" PRIMARY KEY", "", "PRIMARY KEY (name)"},
		{" PRIMARY KEY", ", PRIMARY KEY (name(10))", "PRIMARY KEY (name)"},
		{" PRIMARY KEY, version BIGINT NOT NULL", ", version BIGINT NOT NULL, PRIMARY KEY (name, version)", "PRIMARY KEY (name)"},
		{"expires BIGINT", "expires BIGINT UNIQUE", "PRIMARY KEY (name)"},

		{"VARBINARY(200)", "VARBINARY(255)", ""},
		{"MEDIUMBLOB", "LONGBLOB", ""},
		{"(name", "(note TEXT, KEY (expires), NAME", ""},
		{"COMMENT='redlatch schema 1'", "PARTITION BY KEY (name) PARTITIONS 2", ""},
	} {
		table := fmt.Sprint("locks", i)
		exec(t, db, "CREATE TABLE "+table+" "+strings.Replace(schema1, tc.old, tc.new, 1))
		s := storeOn(t, db, Options{Table: table, NoCreate: true})
		if tc.problem == "" {
			join(t, s, "report", claim(), lease.Held)
		} else {
			refused(t, tryJoin(t, s), driver.Misplaced, tc.problem)
		}
	}
	exec(t, db, "CREATE VIEW alias AS SELECT * FROM locks0")
	refused(t, tryJoin(t, storeOn(t, db, Options{Table: "alias"})), driver.Misplaced, "not VIEW")
	exec(t, db, "CREATE TABLE newer "+strings.Replace(schema1, "schema 1", "schema 2", 1))
	if err := tryJoin(t, storeOn(t, db, Options{Table: "newer"})); !errors.Is(err, lease.ErrNewer) {
		t.Errorf("a newer table: got %v", err)
	}
}

func TestOnlyAWriteCreatesTheTable(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	s := storeOn(t, db, Options{})
	if q, err := s.Inspect(t.Context(), "report"); err != nil || q.Used() || q.Now.IsZero() {
		t.Errorf("Inspect = %+v, %v", q, err)
	}
	for name, err := range s.Names(t.Context(), "") {
		t.Errorf("Names yields %q, %v", name, err)
	}
	if _, err := storeOn(t, db, Options{NoCreate: true}).Inspect(t.Context(), "report"); !errors.Is(err, ErrNoTable) {
		t.Errorf("with NoCreate: got %v", err)
	}
	join(t, s, "report", claim(), lease.Held)

	exec(t, db, "DROP TABLE redlatch_locks")
	refused(t, tryJoin(t, s), driver.Unavailable, "doesn't exist")
	join(t, s, "report", claim(), lease.Held)
}

func TestLeastPrivilege(t *testing.T) {
	t.Parallel()
	database := server.NewDatabase()
	as := func(grant string) *Store {
		return newStore(t, strings.Replace(server.DSN(database), "root", server.NewUser("secret", grant)+":secret", 1))
	}
	if err := tryJoin(t, as("SELECT, INSERT, UPDATE, DELETE ON "+database+".*")); !errors.Is(err, ErrNoTable) || !strings.Contains(err.Error(), "CREATE TABLE") {
		t.Errorf("without CREATE: got %v", err)
	}
	admin := openDB(t, server.DSN(database))
	exec(t, admin, Schema)
	exec(t, admin, "CREATE TABLE orders (id INT PRIMARY KEY)")
	s, c := as("SELECT, INSERT, UPDATE, DELETE ON "+database+".redlatch_locks"), claim()
	join(t, s, "report", c, lease.Held)

	// The held lock must not appear free to a user who cannot see the table.
	_, err := as("SELECT ON "+database+".orders").Inspect(t.Context(), "report")
	refused(t, err, driver.Denied, "SELECT command denied")
	refused(t, tryJoin(t, as("SELECT ON "+database+".*")), driver.Denied, "needs SELECT, INSERT, UPDATE and DELETE")

	release(t, s, "report", c)
	exec(t, admin, "UPDATE redlatch_locks SET expires = 7")
	must(t, s.backend.Sweep(t.Context()))
	if rec := load(t, s, "report"); rec.Version != 0 {
		t.Error("the row was not swept")
	}
}

func TestStoreKeepsItsDatabase(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	db.SetMaxOpenConns(1)
	s := storeOn(t, db, Options{})
	join(t, s, "report", claim(), lease.Held)
	exec(t, db, "USE "+server.NewDatabase())
	exec(t, db, Schema)
	join(t, s, "report", claim(), lease.Waiting)

	exec(t, db, "USE information_schema")
	must(t, s.backend.Sweep(t.Context()))
}
