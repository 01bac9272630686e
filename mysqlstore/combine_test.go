package mysqlstore

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/engine"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/lease"
)

// groupedStore returns a Store whose calls wait for a group of the given size.
func groupedStore(t *testing.T, db *sql.DB, size int, wait time.Duration) *Store {
	t.Helper()
	s, err := open(db, Options{}, batch.Limits{Size: size, Wait: wait})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func createRows(t *testing.T, s *Store, names ...string) {
	t.Helper()
	for _, name := range names {
		swap(t, s, load(t, s, name), true)
	}
}

func loadAll(t *testing.T, s *Store, names ...string) []engine.Record {
	t.Helper()
	records, err := s.backend.LoadAll(t.Context(), names)
	must(t, err)
	return records
}

func successors(old []engine.Record) (next []engine.Record) {
	for i, rec := range old {
		next = append(next, engine.Record{
			Name: rec.Name, Version: rec.Version ^ int64(1<<62+i), Data: []byte("\xff" + rec.Name), Expires: rec.Now.Add(long),
		})
	}
	return next
}

// swapAll checks that a shared write changes exactly the named rows.
func swapAll(t *testing.T, s *Store, old []engine.Record, want ...string) {
	t.Helper()
	next := successors(old)
	if n, err := s.backend.SwapAll(t.Context(), old, next); err != nil || n != len(want) {
		t.Fatalf("SwapAll = %d, %v; want %d", n, err, len(want))
	}
	for _, rec := range next {
		got := load(t, s, rec.Name)
		if written := got.Version == rec.Version && slices.Equal(got.Data, rec.Data); written != slices.Contains(want, rec.Name) {
			t.Errorf("%q has version %d and data %q; want only %q to be written", rec.Name, got.Version, got.Data, want)
		}
	}
}

// checkGroupStatements runs each shared statement with one conflict. The trickyNames must exist.
func checkGroupStatements(t *testing.T, s *Store) {
	t.Helper()
	for _, names := range [][]string{trickyNames, {"1", "01", "1 ", "new", "NEW"}} {
		old := loadAll(t, s, names...)
		swap(t, s, old[0], true)
		swapAll(t, s, old, names[1:]...)
	}
}

func TestGroupsNeedOneConnectionAndNoNewPrivilege(t *testing.T) {
	t.Parallel()
	database := server.NewDatabase()
	exec(t, openDB(t, server.DSN(database)), Schema)
	user := server.NewUser("", "SELECT, INSERT, UPDATE, DELETE ON "+database+".redlatch_locks")
	db := openDB(t, strings.Replace(server.DSN(database), "root", user, 1))
	db.SetMaxOpenConns(1)
	s, c := groupedStore(t, db, len(trickyNames), time.Hour), claim()
	wantHeld := func(st lease.Standing, err error) {
		if err != nil || st.State != lease.Held {
			t.Errorf("got %v, %v; want held", st.State, err)
		}
	}
	var refs []driver.Ref
	for _, name := range trickyNames {
		refs = append(refs, driver.Ref{Name: name, Token: lease.Token{ID: c.ID}, TTL: 2 * long})
	}
	batch.Each(len(refs), func(i int) { wantHeld(s.Join(t.Context(), refs[i].Name, c)) })
	for _, out := range s.Renew(t.Context(), refs) {
		wantHeld(out.Standing, out.Err)
	}
	var kept int
	must(t, db.QueryRow(fmt.Sprintf("SELECT COUNT(*) FROM redlatch_locks WHERE expires > %s + %d", nowSQL, 3*long.Microseconds()/2)).Scan(&kept))
	if kept != len(refs) {
		t.Errorf("%d of %d rows are kept for their renewed leases", kept, len(refs))
	}
	batch.Each(len(refs), func(i int) { wantHeld(s.Leave(t.Context(), refs[i].Name, c.ID, 0, lease.Seal{})) })

	want := map[string]int{"Com_insert_select": 3, "Com_update": 0}
	if !server.MariaDB() {
		want["Com_insert_select"] = len(refs) + 2
	}
	for counter, want := range want {
		if got := sessionStatus(t, db, counter); got != want {
			t.Errorf("%s = %d, want %d", counter, got, want)
		}
	}
}

func sessionStatus(t *testing.T, db *sql.DB, counter string) (n int) {
	t.Helper()
	must(t, db.QueryRow("SHOW SESSION STATUS LIKE '"+counter+"'").Scan(&counter, &n))
	return n
}

func TestSharedWriteSkipsChangedAndDeletedRows(t *testing.T) {
	t.Parallel()
	s := newStore(t, server.DSN(server.NewDatabase()))
	createRows(t, s, "changed", "deleted", "unchanged")
	old := loadAll(t, s, "changed", "deleted", "unchanged")
	swap(t, s, old[0], true)
	exec(t, s.backend.db, "UPDATE redlatch_locks SET expires = 7 WHERE name = 'deleted'")
	must(t, s.backend.Sweep(t.Context()))
	swapAll(t, s, old, "unchanged")
	if rec := loadAll(t, s, "deleted", "unchanged")[0]; rec.Version != 0 || rec.Expires.UnixMicro() != 7 {
		t.Errorf("the deleted row reads as %+v, want the floor 7", rec)
	}
}

// MariaDB counts a history row as affected, so two written rows could pass for three.
func TestSharedWriteDoesNotCountHistoryRows(t *testing.T) {
	t.Parallel()
	s := newStore(t, server.DSN(server.NewDatabase()))
	createRows(t, s, "a", "b", "changed")
	exec(t, s.backend.db, "ALTER TABLE redlatch_locks /*M! ADD SYSTEM VERSIONING */")
	old := loadAll(t, s, "a", "b", "changed")
	swap(t, s, old[2], true)
	swapAll(t, s, old, "a", "b")

	absent := loadAll(t, s, "c", "d", "created")
	swap(t, s, absent[2], true)
	swapAll(t, s, absent, "c", "d")
}

func TestSharedWriteWaitsForNoRow(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	s := newStore(t, dsn+"?innodb_lock_wait_timeout=1")
	createRows(t, s, "a", "b", "c", "d")
	tx, err := openDB(t, dsn).BeginTx(t.Context(), nil)
	must(t, err)
	for _, lock := range []string{"'b' FOR UPDATE", "'c' LOCK IN SHARE MODE", "'z' FOR UPDATE"} { // two rows and a gap
		_, err = tx.Exec("SELECT 1 FROM redlatch_locks WHERE name = " + lock)
		must(t, err)
	}
	swapAll(t, s, loadAll(t, s, "a", "b", "c", "d"), "a", "d")

	grouped := groupedStore(t, openDB(t, dsn+"?innodb_lock_wait_timeout=3600"), 2, time.Hour)
	blocked := make(chan error)
	go func() {
		_, err := grouped.Join(t.Context(), "z", claim())
		blocked <- err
	}()
	join(t, grouped, "0", claim(), lease.Held)
	must(t, tx.Rollback())
	must(t, <-blocked)
}

// The shared update is an upsert, which relies on its SELECT to lock the rows.
func TestConcurrentSharedWritesHaveOneWinnerForEachRow(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ"} {
		dsn := server.DSN(server.NewDatabase())
		stores := []*Store{newStore(t, dsn), newStore(t, dsn), newStore(t, dsn)}
		for _, s := range stores {
			exec(t, s.backend.db, "SET SESSION TRANSACTION ISOLATION LEVEL "+level)
		}
		createRows(t, stores[0], trickyNames...)
		for range 20 {
			old := loadAll(t, stores[0], trickyNames...)
			var written atomic.Int64
			must(t, batch.Parallel(len(stores), func(i int) error {
				n, err := stores[i].backend.SwapAll(t.Context(), old, successors(old))
				written.Add(int64(n))
				return err
			}))
			if int(written.Load()) > len(old) {
				t.Fatalf("%s: %d rows were written %d times", level, len(old), written.Load())
			}
		}
	}
}

func TestSharedInsertSkipsLateRowsAndLongNames(t *testing.T) {
	t.Parallel()
	s := newStore(t, server.DSN(server.NewDatabase()))
	late := loadAll(t, s, "a", "b")
	for i := range late {
		late[i].Now = late[i].Now.Add(-engine.MaxCreateDelay - time.Second)
	}
	swapAll(t, s, late)
	swapAll(t, s, loadAll(t, s, strings.Repeat("n", maxName+1)))
}

func TestSharedStatementsCheckTheirSession(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	s := newStore(t, dsn)
	createRows(t, s, "a", "b")
	withoutAutocommit := func() *backend {
		b := newStore(t, dsn+"?autocommit=0").backend
		b.table.Store(s.backend.table.Load())
		return b
	}
	for _, names := range [][]string{{"a", "b"}, {"new/a", "new/b"}} {
		old := loadAll(t, s, names...)
		if n, err := withoutAutocommit().SwapAll(t.Context(), old, successors(old)); n != 0 || err != nil {
			t.Errorf("SwapAll(%q) = %d, %v; want 0", names, n, err)
		}
	}
	_, err := withoutAutocommit().LoadAll(t.Context(), []string{"a", "b"})
	refused(t, err, driver.Refused, "autocommit")
}

func TestRejectedMemberAffectsNoOther(t *testing.T) {
	t.Parallel()
	for _, rule := range []string{
		"ALTER TABLE redlatch_locks ADD CHECK (name <> 'forbidden')",
		"CREATE TRIGGER forbid BEFORE INSERT ON redlatch_locks FOR EACH ROW IF NEW.name = 'forbidden' THEN SIGNAL SQLSTATE '45000'; END IF",
	} {
		db := openDB(t, server.DSN(server.NewDatabase()))
		exec(t, db, Schema)
		exec(t, db, rule)
		names := []string{"a", "forbidden", "z"}
		s := groupedStore(t, db, len(names), time.Hour)
		batch.Each(len(names), func(i int) {
			st, err := s.Join(t.Context(), names[i], claim())
			granted := err == nil && st.State == lease.Held
			if granted == (names[i] == "forbidden") {
				t.Errorf("%s: Join(%q) = %v, %v", rule, names[i], st.State, err)
			}
		})
	}
}

type spanKey struct{}

// A spanTracer counts the statements whose context has a spanKey.
type spanTracer struct {
	sqldriver.Connector

	traced atomic.Int64
}

func (s *spanTracer) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := s.Connector.Connect(ctx)
	return tracedConn{Conn: conn, tracer: s}, err
}

// A tracedConn makes package sql prepare every statement.
type tracedConn struct {
	sqldriver.Conn

	tracer *spanTracer
}

func (c tracedConn) PrepareContext(ctx context.Context, statement string) (sqldriver.Stmt, error) {
	if ctx.Value(spanKey{}) != nil {
		c.tracer.traced.Add(1)
	}
	return c.Conn.(sqldriver.ConnPrepareContext).PrepareContext(ctx, statement)
}

func TestTracerSeesTheCallersContext(t *testing.T) {
	t.Parallel()
	connector, err := mysql.MySQLDriver{}.OpenConnector(server.DSN(server.NewDatabase()))
	must(t, err)
	tracer := &spanTracer{Connector: connector}
	db := sql.OpenDB(tracer)
	t.Cleanup(func() { db.Close() })
	for path, s := range map[string]*Store{"alone": storeOn(t, db, Options{}), "in a group": groupedStore(t, db, 1, time.Hour)} {
		join(t, s, "finds the table/"+path, claim(), lease.Held)
		ctx := context.WithValue(t.Context(), spanKey{}, true)
		_, err := s.Join(ctx, path, claim())
		must(t, err)
		if traced := tracer.traced.Swap(0); traced < 2 {
			t.Errorf("%s: %d statements were traced, want the read and the write", path, traced)
		}
	}
}
