package pgstore

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
)

// postgres is the server of all tests that do not hurt one. They use names or databases of their own.
var postgres *servertest.PostgresServer

func TestMain(m *testing.M) {
	os.Exit(servertest.ForAll(m, func(t testing.TB) {
		postgres = servertest.Postgres(t)
		postgres.Query("ALTER SYSTEM SET max_connections = 300") // all tests may run at once
		postgres.Restart()
	}))
}

// long outlasts every test, also on a machine that stands still for minutes.
const long = 10 * time.Minute

var databases atomic.Int64

// newDatabase returns the address of an empty one.
func newDatabase(t *testing.T) string {
	t.Helper()
	name := fmt.Sprintf("test%d", databases.Add(1))
	postgres.Query("CREATE DATABASE " + name)
	return strings.Replace(postgres.URL(), "/postgres?", "/"+name+"?", 1)
}

// newSchema returns the address of an empty schema, which is cheaper than a database.
func newSchema(t *testing.T) string {
	t.Helper()
	name := fmt.Sprintf("schema%d", databases.Add(1))
	postgres.Query("CREATE SCHEMA " + name)
	return with(postgres.URL(), "search_path="+name)
}

var connectionModes = map[string]Options{"pooled": {}, "single": {SingleConnection: true}}

func count(t *testing.T, pool *pgxpool.Pool, query string, args ...any) (n int) {
	t.Helper()
	if err := pool.QueryRow(t.Context(), query, args...).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func newPool(t *testing.T, url string) *pgxpool.Pool {
	t.Helper()
	p, err := pgxpool.New(t.Context(), with(url, "connect_timeout=600")) // outlasts a stalled machine
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

func newStore(t *testing.T, url string, o Options) *Store {
	t.Helper()
	return storeOn(t, newPool(t, url), o)
}

func storeOn(t *testing.T, pool *pgxpool.Pool, o Options) *Store {
	t.Helper()
	s, err := New(pool, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// hears waits until messages arrive. A server that stands still for some seconds makes the Store try that again.
func hears(t *testing.T, s *Store) {
	t.Helper()
	servertest.Eventually(t, servertest.Patience, "messages to arrive", func() bool { return s.Listening(t.Context()) == nil })
}

func claim(ttl time.Duration) lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: ttl} }

func reader() lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Shared} }

func permit(slots int) lease.Claim {
	return lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Permit, Slots: slots}
}

func acquire(t *testing.T, s *Store, name string) grip {
	t.Helper()
	c := claim(long)
	return grip{name, c, join(t, s, name, c, lease.Held)}
}

func join(t *testing.T, s *Store, name string, c lease.Claim, want lease.State) lease.Standing {
	t.Helper()
	st, err := s.Join(t.Context(), name, c)
	if err != nil || st.State != want {
		t.Fatalf("join %q: %v (%v), want it %v", name, st.State, err, want)
	}
	return st
}

func leave(t *testing.T, s *Store, name string, c lease.Claim, want lease.State) {
	t.Helper()
	st, err := s.Leave(t.Context(), name, c.ID, 0, lease.Seal{})
	if err != nil || st.State != want {
		t.Fatalf("leave %q: it was %v (%v), want %v", name, st.State, err, want)
	}
}

// gets waits until the claim, which is in the queue, has the lock.
func gets(t *testing.T, s *Store, name string, c lease.Claim, st lease.Standing) {
	t.Helper()
	for st.State == lease.Waiting {
		var err error
		if st, err = s.Wait(t.Context(), name, c.ID, st.Rev); err != nil {
			t.Fatal(err)
		}
	}
	if st.State != lease.Held {
		t.Fatalf("a claim that waits for %q is %v", name, st.State)
	}
}
