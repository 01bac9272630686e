//go:build unix

package open

import (
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/pgstore"
)

// An occupier takes a pool's only connection until vacate is called.
type occupier func() (vacate func())

// poolsOfOne has a function for each kind of pool, which returns a store on it.
var poolsOfOne = map[string]func(t *testing.T, url string) (*pgstore.Store, occupier){
	"pgxpool": func(t *testing.T, url string) (*pgstore.Store, occupier) {
		pool, err := pgxpool.New(t.Context(), url+"&pool_max_conns=1")
		check(t, err)
		t.Cleanup(pool.Close)
		store, err := pgstore.New(pool, pgstore.Options{})
		check(t, err)
		return store, func() func() {
			conn, err := pool.Acquire(t.Context())
			check(t, err)
			return conn.Release
		}
	},
	"database/sql": func(t *testing.T, url string) (*pgstore.Store, occupier) {
		db, err := sql.Open("pgx", url)
		check(t, err)
		t.Cleanup(func() { db.Close() })
		db.SetMaxOpenConns(1)
		store, err := pgstore.NewSQL(db, pgstore.Options{})
		check(t, err)
		return store, func() func() {
			conn, err := db.Conn(t.Context())
			check(t, err)
			return func() { conn.Close() }
		}
	},
}

// The application's pool has the pooler's only connection to the server. The pooler accepts a private
// connection, but never serves it.
func TestReleaseWaitsForThePoolBehindAFullPooler(t *testing.T) {
	t.Parallel()
	testFullPooler(t, 300*time.Millisecond)
}

func testFullPooler(t *testing.T, poolWait time.Duration) {
	server := servertest.Postgres(t)
	for kind := range poolsOfOne {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			servertest.RetryIfStalled(t, 500*time.Millisecond, func() error { return releaseBehindFullPooler(t, server, kind, poolWait) })
		})
	}
}

// releaseBehindFullPooler releases one lock and seals another. Meanwhile the application occupies its
// pool for poolWait at a time, as often as fits in the time of a release.
func releaseBehindFullPooler(t *testing.T, server *servertest.PostgresServer, kind string, poolWait time.Duration) error {
	address := server.BouncerWith(t, "pool_mode = session\ndefault_pool_size = 1")
	store, occupy := poolsOfOne[kind](t, address)
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{Prefix: lease.NewID()})
	check(t, err)
	defer func() { _ = locks.Close(t.Context()) }()
	var holds []*redlatch.Held
	for name, sealFor := range map[string]time.Duration{"released": 0, "sealed": time.Hour} {
		held, err := locks.Lock(t.Context(), name, redlatch.Options{TTL: time.Hour, HoldAtLeast: sealFor})
		if err != nil {
			return err
		}
		holds = append(holds, held)
	}
	var application sync.WaitGroup
	defer application.Wait()
	released := make(chan struct{})
	vacate := occupy()
	application.Go(func() {
		for busyFor := poolWait; ; busyFor += poolWait {
			time.Sleep(poolWait)
			vacate()
			select {
			case <-released:
				return
			default:
			}
			if busyFor+poolWait > lease.CallTimeout {
				return
			}
			vacate = occupy()
		}
	})
	results := make(chan error)
	for _, held := range holds {
		go func() { results <- held.Unlock() }()
	}
	err = errors.Join(<-results, <-results)
	close(released)
	if err != nil {
		return err
	}
	for name, wantUsed := range map[string]bool{"released": false, "sealed": true} {
		if q, err := locks.Inspect(t.Context(), name); err != nil || q.Used() != wantUsed {
			return fmt.Errorf("%s: Used is %v, and the error is %w", name, q.Used(), err)
		}
	}
	return nil
}
