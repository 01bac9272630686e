package pgstore

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/relay"
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
)

func newSQLStore(t *testing.T, address string) (*sql.DB, *Store) {
	t.Helper()
	db, err := sql.Open("pgx", with(address, "connect_timeout=600"))
	if err != nil {
		t.Fatal(err)
	}
	s, err := NewSQL(db, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close(); db.Close() })
	return db, s
}

func TestFirstRenewalNeedsNoSQLConnection(t *testing.T) {
	t.Parallel()
	db, s := newSQLStore(t, newSchema(t))
	db.SetMaxOpenConns(1)
	h := acquire(t, s, "n")
	busy, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	renew(t, s, h)
}

// The role may open one connection and has only the documented privileges.
func TestSingleConnectionWaitsRenewsAndListens(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	role := nameOf(t, address)
	execute(t, address, Schema+"CREATE ROLE "+role+" LOGIN CONNECTION LIMIT 1; GRANT SELECT, INSERT, UPDATE, DELETE ON redlatch_locks TO "+role)
	limited := strings.Replace(address, "postgres@", role+"@", 1)
	other, s := newStore(t, address, Options{}), newStore(t, limited, connectionModes["single"])
	notices := make(chan driver.Notice, 1)
	defer s.Notify(func(n driver.Notice) { notices <- n })()

	first, mine := acquire(t, other, "n"), claim(long)
	st := join(t, s, "n", mine, lease.Waiting)
	awaitListening(t, s)
	leave(t, other, "n", first.claim, lease.Held)
	awaitGrant(t, s, "n", mine, st)
	renew(t, s, testHold{"n", mine, st})
	if _, err := other.Leave(t.Context(), "n", mine.ID, 0, lease.Seal{For: long, Victim: mine.ID, By: "ops"}); err != nil {
		t.Fatal(err)
	}
	servertest.Eventually(t, servertest.Patience, "the break notification", func() bool { return len(notices) > 0 })

	_, err := newStore(t, limited, Options{}).Inspect(t.Context(), "n")
	if state(err) != tooMany || !strings.Contains(err.Error(), "every process that holds or waits") {
		t.Errorf("a second process: %v, want the connection limit and its cause", err)
	}
}

func TestNotificationsPassThroughASessionPooler(t *testing.T) {
	t.Parallel()
	for _, o := range connectionModes {
		awaitListening(t, newStore(t, postgres.SessionBouncer(t), o))
	}
}

func TestTerminatedConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	s := newStore(t, with(newSchema(t), "application_name=terminated"), connectionModes["single"])
	h := acquire(t, s, "n")
	admin := newPool(t, postgres.URL())
	servertest.Eventually(t, servertest.Patience, "the connection to end", func() bool {
		return count(t, admin, "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = 'terminated'") == 0
	})
	renew(t, s, h)
}

func TestUnresponsiveFirstHostIsSkipped(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	h := acquire(t, newStore(t, address, Options{}), "n")
	hung := relay.Start(t, postgres.Addr())
	hung.Blackhole(true)
	pool, err := pgxpool.New(t.Context(), strings.Replace(address, postgres.Addr(), hung.Addr()+","+postgres.Addr(), 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	s := storeOn(t, pool, connectionModes["single"])
	servertest.Eventually(t, servertest.Patience, "a renewal through the second host", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), lease.AttemptTimeout(long))
		defer cancel()
		return s.Renew(ctx, []driver.Ref{h.ref(long)})[0].State == lease.Held
	})
}

// In a planned switchover, the old primary becomes read-only but keeps its connections.
func TestSwitchover(t *testing.T) {
	t.Parallel()
	primary := servertest.Postgres(t)
	h := acquire(t, newStore(t, primary.URL(), Options{}), "n")
	standby := primary.Replica()

	t.Run("a standby is rejected", func(t *testing.T) {
		errs := calls(t.Context(), newStore(t, standby.URL(), Options{}))
		for _, call := range []string{"join", "renew", "leave", "wait", "inspect", "names"} {
			if state(errs[call]) != readOnly {
				t.Errorf("%s: %v, want SQLSTATE %s", call, errs[call], readOnly)
			}
		}
	})
	t.Run("a read-only role can inspect the primary", func(t *testing.T) {
		s := newStore(t, with(primary.URL(), "default_transaction_read_only=on"), Options{})
		if q, err := s.Inspect(t.Context(), "n"); err != nil || !q.Used() {
			t.Errorf("Inspect = %v, %v; want the holder", q.Claims, err)
		}
	})

	both := strings.Replace(primary.URL(), primary.Addr(), primary.Addr()+","+standby.Addr(), 1)
	both = with(both, "target_session_attrs=read-write")
	_, viaSQL := newSQLStore(t, both)
	stores := []*Store{viaSQL}
	for _, o := range connectionModes {
		stores = append(stores, newStore(t, both, o))
	}
	for _, s := range stores {
		renew(t, s, h)
	}
	primary.Query("ALTER SYSTEM SET default_transaction_read_only = on")
	primary.Query("SELECT pg_reload_conf()")
	servertest.Eventually(t, servertest.Patience, "the demotion", func() bool { return primary.Query("SHOW transaction_read_only") == "on" })
	standby.Promote()
	acquire(t, newStore(t, standby.URL(), Options{}), "after")
	for _, s := range stores {
		renew(t, s, h)
		if q, err := s.Inspect(t.Context(), "after"); err != nil || !q.Used() {
			t.Errorf("Inspect = %v, %v; want the holder on the new primary", q.Claims, err)
		}
		join(t, s, "after", claim(long), lease.Waiting)
	}
}
