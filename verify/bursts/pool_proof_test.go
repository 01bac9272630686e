//go:build unix && proof

package bursts

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

const poolSize = 10

// An applicationPool is a pool that a store shares with its application.
type applicationPool struct {
	store *pgstore.Store

	// occupy takes one connection until the test ends.
	occupy func()
}

func (p applicationPool) fill() {
	for range poolSize {
		p.occupy()
	}
}

func openPgxPool(t *testing.T, url string) applicationPool {
	config, err := pgxpool.ParseConfig(url)
	must(t, err)
	config.MaxConns = poolSize
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	must(t, err)
	t.Cleanup(pool.Close)
	store, err := pgstore.New(pool, pgstore.Options{})
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return applicationPool{store: store, occupy: func() {
		conn, err := pool.Acquire(t.Context())
		must(t, err)
		t.Cleanup(conn.Release)
	}}
}

func openSQLPool(t *testing.T, url string) applicationPool {
	config, err := pgxpool.ParseConfig(url)
	must(t, err)
	db := stdlib.OpenDB(*config.ConnConfig)
	db.SetMaxOpenConns(poolSize)
	t.Cleanup(func() { db.Close() })
	store, err := pgstore.NewSQL(db, pgstore.Options{})
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return applicationPool{store: store, occupy: func() {
		conn, err := db.Conn(t.Context())
		must(t, err)
		t.Cleanup(func() { conn.Close() })
	}}
}

// eachPool runs test with a Go client on each kind of pool.
func eachPool(t *testing.T, op operation, test func(*testing.T, cell, applicationPool, client)) {
	run := func(kind string, open func(*testing.T, string) applicationPool) {
		t.Run("go/"+kind+"/"+string(op), func(t *testing.T) {
			c := cell{deployment: startPostgres(t), op: op}
			c.setRoundTrip(nearRoundTrip)
			pool := open(t, c.url)
			test(t, c, pool, newGoClient(t, pool.store, c.namespace()))
		})
	}
	run("postgres-pgxpool", openPgxPool)
	run("postgres-sql", openSQLPool)
}

// The application takes every connection while the jobs run, and keeps them.
func TestRecordDoesNotWaitForFullPool(t *testing.T) {
	eachPool(t, opOnce, func(t *testing.T, c cell, pool applicationPool, process client) {
		calls := callCount(300)
		var working atomic.Int64
		poolIsFull := make(chan struct{})
		l := &load{client: process, op: c.op, worked: func() {
			working.Add(1)
			<-poolIsFull
		}}
		l.start(calls)
		servertest.Eventually(t, servertest.Patience, "all jobs to start", func() bool { return working.Load() == int64(calls) })
		pool.fill()

		began := time.Now()
		close(poolIsFull)
		results := l.wait(t)
		t.Log(summary(results, time.Since(began)))

		var a audit
		a.checkReplies(results, mustRunAll)
		a.checkStore(t, c.deployment, c.namespace(), c.op, results)
		a.report(t)
	})
}

// An application that locks inside its transactions leaves no connection for the locks.
func TestErrorNamesFullPool(t *testing.T) {
	eachPool(t, opTryLock, func(t *testing.T, c cell, pool applicationPool, process client) {
		acquireBystander(t, process, bystanderTTL)
		pool.fill()
		l := &load{client: process, op: c.op}
		began := time.Now()
		l.start(poolSize)
		results := l.wait(t)
		t.Log(summary(results, time.Since(began)))
		for _, r := range results {
			if !r.ran && !strings.Contains(r.Message, "pool") {
				t.Fatalf("an error does not name the pool: %s", r.Message)
			}
		}
	})
}

// With a synchronous standby, a Store confirms each slow grant with more statements. They must
// leave the bystander's renewals a connection. The calls continue for a whole lease, so that the
// bystander depends on those renewals.
func TestBurstWithSynchronousStandby(t *testing.T) {
	const (
		roundTrip = 30 * time.Millisecond
		shortTTL  = 6 * time.Second
		work      = 500 * time.Millisecond // keeps the processor from limiting the rate
	)
	for _, op := range []operation{opTryLock, opOnce} {
		t.Run("go/postgres/"+string(op), func(t *testing.T) {
			c := cell{deployment: startPostgresWithStandby(t), op: op}
			c.setRoundTrip(roundTrip)
			process := newGoClient(t, openPgxPool(t, c.url).store, c.namespace())
			acquireBystander(t, process, shortTTL)
			l := &load{client: process, op: op, work: work}
			began := time.Now()
			l.startCallers(callCount(300), func() bool { return time.Since(began) < shortTTL })
			results := l.wait(t)
			t.Log(summary(results, time.Since(began)))
			checkLoad(t, c, process, results, mayRefuse)
		})
	}
}
