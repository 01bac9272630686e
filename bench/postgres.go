//go:build unix

package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"io"

	"cirello.io/pglock"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

// Names of the PostgreSQL peers.
const (
	advisory = "pg_advisory_lock" // has no lease: it ends with its connection
	bareSQL  = "INSERT and DELETE"
	pgLock   = "pglock"
)

// Libraries that are notified of a release come first. pglock polls once per lease, which is longer
// than a round.
var postgresLibraries = []library{
	{ours, openPgstore, true},
	{advisory, openAdvisory, true},
	{bareSQL, openBareSQL, false},
	{pgLock, openPglock, false},
}

// inPostgres measures a load on a new server.
func inPostgres(clients int, workload load, libs ...library) scenario {
	return scenario{columns: []metric{rate, idleP50, idleP99, waitP50, waitP99, fairness, failed}, base: advisory, open: func(s server) ([]contender, error) {
		t, end := servertest.Alone()
		s.atEnd(end)
		s.addr = servertest.DurablePostgres(t).URL()
		return s.contenders(libs, clients, workload, load.round)
	}}
}

// database adapts a pool to io.Closer.
type database struct{ *pgxpool.Pool }

func (d database) Close() error { d.Pool.Close(); return nil }

var _ io.Closer = database{}

func openPgstore(url string) (locker, error) {
	pool, err := pgxpool.New(context.Background(), url)
	if err != nil {
		return nil, err
	}
	store, err := pgstore.New(pool, pgstore.Options{})
	if err != nil {
		return nil, err
	}
	return onStore(store, redlatch.Options{}, database{pool})
}

// advisoryLocker uses one connection per lock, because an advisory lock belongs to its session.
type advisoryLocker struct{ *pgxpool.Pool }

func openAdvisory(url string) (locker, error) {
	pool, err := pgxpool.New(context.Background(), url)
	return advisoryLocker{pool}, err
}

func (l advisoryLocker) Lock(ctx context.Context, name string) (func() error, error) {
	c, err := l.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := c.Exec(ctx, "SELECT pg_advisory_lock(hashtextextended($1, 0))", name); err != nil {
		c.Release()
		return nil, err
	}
	return func() error {
		defer c.Release()
		var held bool
		err := c.QueryRow(context.Background(), "SELECT pg_advisory_unlock(hashtextextended($1, 0))", name).Scan(&held)
		return released(held, err)
	}, nil
}

// bareSQLLocker is a minimal lock with a lease. It does not wait.
type bareSQLLocker struct{ *pgxpool.Pool }

func openBareSQL(url string) (locker, error) {
	pool, err := pgxpool.New(context.Background(), url)
	if err != nil {
		return nil, err
	}
	_, err = pool.Exec(context.Background(), "CREATE TABLE IF NOT EXISTS bare (name text PRIMARY KEY, token text, until timestamptz)")
	return bareSQLLocker{pool}, err
}

func (l bareSQLLocker) Lock(ctx context.Context, name string) (func() error, error) {
	token := rand.Text()
	got, err := l.Exec(ctx, `INSERT INTO bare VALUES ($1, $2, clock_timestamp() + interval '15 s') ON CONFLICT (name)
		DO UPDATE SET token = excluded.token, until = excluded.until WHERE bare.until < clock_timestamp()`, name, token)
	if err != nil || got.RowsAffected() != 1 {
		return nil, fmt.Errorf("INSERT: %d rows, %w", got.RowsAffected(), err)
	}
	return func() error {
		gone, err := l.Exec(context.Background(), "DELETE FROM bare WHERE name = $1 AND token = $2", name, token)
		return released(gone.RowsAffected() == 1, err)
	}, nil
}

type pglockLocker struct {
	db    *sql.DB
	locks *pglock.Client
}

func openPglock(url string) (locker, error) {
	db, err := sql.Open("postgres", url)
	if err != nil {
		return nil, err
	}
	locks, err := pglock.New(db, pglock.WithLeaseDuration(ttl))
	if err != nil {
		return nil, err
	}
	return pglockLocker{db, locks}, locks.TryCreateTable()
}

func (l pglockLocker) Lock(ctx context.Context, name string) (func() error, error) {
	lock, err := l.locks.AcquireContext(ctx, name)
	if err != nil {
		return nil, err
	}
	return lock.Close, nil
}

func (l pglockLocker) Close() { _ = l.db.Close() }
