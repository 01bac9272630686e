package mysqlstore

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

const unindexedSchema = "CREATE TABLE redlatch_locks " + schema1

// fill inserts n rows, up to 65,536, whose names begin with prefix.
func fill(t *testing.T, db *sql.DB, prefix string, n int, expires int64) {
	t.Helper()
	digits := make([]string, 256)
	for i := range digits {
		digits[i] = fmt.Sprintf("SELECT %d AS i", i)
	}
	exec(t, db, fmt.Sprintf("INSERT INTO redlatch_locks WITH d AS (%s) SELECT CONCAT('%s', 100000 + a.i * 256 + b.i), 1, %d, '{}'"+
		" FROM d AS a, d AS b WHERE a.i * 256 + b.i < %d ORDER BY 1", strings.Join(digits, " UNION ALL "), prefix, expires, n))
}

func countRows(t *testing.T, db *sql.DB, prefix string) (n int) {
	t.Helper()
	must(t, db.QueryRow("SELECT COUNT(*) FROM redlatch_locks WHERE name LIKE '"+prefix+"%'").Scan(&n))
	return n
}

// Each sweep uses a new Store, as a short command does.
func TestSweepsAreBoundedAndMakeProgress(t *testing.T) {
	t.Parallel()
	const live = 45_000
	for what, c := range map[string]struct {
		schema        string
		sweeps, reads int
	}{
		"indexed":   {Schema, 1, 1000},
		"unindexed": {unindexedSchema, 3, 41_000},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			db := openDB(t, server.DSN(server.NewDatabase()))
			db.SetMaxOpenConns(1)
			exec(t, db, c.schema)
			exec(t, db, "INSERT INTO redlatch_locks VALUES ('', 1, 5, '{}')") // as v0.4 leaves it
			fill(t, db, "live/", live, 1<<62)
			reads := func() (n int) {
				must(t, db.QueryRow("SHOW SESSION STATUS LIKE 'Handler_read_next'").Scan(new(string), &n))
				return n
			}
			for _, prefix := range []string{"old/", "expired/"} { // after and before the live rows
				fill(t, db, prefix, 50, 7)
				for range c.sweeps {
					s := storeOn(t, db, Options{})
					load(t, s, "report")
					before := reads()
					must(t, s.backend.Sweep(t.Context()))
					if n := reads() - before; n > c.reads {
						t.Errorf("a sweep read %d rows, want at most %d", n, c.reads)
					}
				}
				if n := countRows(t, db, prefix); n != 0 {
					t.Errorf("%d rows remain in %s", n, prefix)
				}
			}
			if n := countRows(t, db, "live/"); n != live {
				t.Errorf("%d of %d live rows remain", n, live)
			}
			s := storeOn(t, db, Options{})
			if floor := load(t, s, "report").Expires.UnixMicro(); floor != 7 {
				t.Errorf("the floor is %d, want 7", floor)
			}
			join(t, s, "report", claim(), lease.Held)
		})
	}
}

func TestUnindexedSweepContinuesWhileRowsAreExpired(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	exec(t, db, unindexedSchema)
	fill(t, db, "a/", 2500, 7)
	fill(t, db, "live/", 20_000, 1<<62)
	fill(t, db, "z/", 50, 7)
	s := storeOn(t, db, Options{})
	load(t, s, "report")
	must(t, s.backend.Sweep(t.Context()))
	if n := countRows(t, db, "_/"); n != 0 {
		t.Errorf("%d expired rows remain", n)
	}
}

func TestIndexedSweepContinuesAmongEqualExpiries(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	exec(t, db, Schema)
	fill(t, db, "a/", 3*sweepPage/2, 8)
	fill(t, db, "z/", 3*sweepPage/2, 7)
	fill(t, db, "live/", 10, 1<<62)
	tx, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	_, err = tx.Exec("SELECT 1 FROM redlatch_locks WHERE name = 'live/100005' FOR UPDATE") // blocks a DELETE that scans
	must(t, err)
	s := storeOn(t, db, Options{})
	load(t, s, "report")
	must(t, s.backend.Sweep(t.Context()))
	must(t, tx.Rollback())
	if n, floor := countRows(t, db, "_/"), load(t, s, "report").Expires.UnixMicro(); n != 0 || floor != 8 {
		t.Errorf("%d expired rows remain and the floor is %d, want 0 and 8", n, floor)
	}
}
