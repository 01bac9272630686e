//go:build unix

package torture

import (
	"context"
	"math/rand/v2"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

func startPostgres(context.Context, *run) (topology, error) {
	t, end := servertest.Alone()
	db := servertest.Postgres(t)
	db.Query(pgstore.Schema) // a fault may use the table before the first lock creates it
	return &service{name: "postgres", at: db.URL(), servers: end, faults: postgresFailures(db)}, nil
}

func postgresFailures(db *servertest.PostgresServer) []Nemesis {
	return []Nemesis{
		{Name: "restart", About: "the server is killed and restarted with its data", begin: func(*rand.Rand) (func() error, error) {
			db.Kill()
			return func() error { db.Restart(); return nil }, nil
		}},
		{Name: "connections", About: "the server closes all connections", trigger: func(*rand.Rand) error {
			db.Query("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND backend_type = 'client backend'")
			return nil
		}},
		lockedTable(func(seconds string) {
			db.Query("BEGIN; LOCK TABLE redlatch_locks; SELECT pg_sleep(" + seconds + "); COMMIT")
		}),
	}
}

// pooledPostgres is a primary with an asynchronous standby. Its workers connect directly, or through
// pgbouncer in session or transaction mode. The standby is never promoted, because it can lack a grant.
type pooledPostgres struct {
	service

	urls []string
}

func (p *pooledPostgres) place(side int) Place {
	return Place{Topology: p.name, At: p.urls[side%len(p.urls)]}
}

func startPooledPostgres(_ context.Context, r *run) (topology, error) {
	t, end := servertest.Alone()
	db := servertest.Postgres(t)
	db.Query(pgstore.Schema)
	db.Replica()
	const settings = "server_login_retry = 1\ndefault_pool_size = 30\n"
	session := db.BouncerWith(t, settings+"pool_mode = session")
	transaction := db.BouncerWith(t, settings+"pool_mode = transaction") + "&default_query_exec_mode=exec"
	faults := append(postgresFailures(db), synchronousStandby(db))
	return &pooledPostgres{
		name: r.cfg.Topology, at: db.URL(), servers: end, faults: faults,
		urls: []string{db.URL(), session, transaction},
	}, nil
}

// synchronousStandby returns a fault during which the server announces no grants.
func synchronousStandby(db *servertest.PostgresServer) Nemesis {
	setStandbys := func(names string) {
		db.Query("ALTER SYSTEM SET synchronous_standby_names = '" + names + "'")
		db.Query("SELECT pg_reload_conf()")
	}
	return Nemesis{
		Name: "synchronous", About: "the standby is synchronous for a while",
		begin: func(*rand.Rand) (func() error, error) {
			setStandbys("*")
			return func() error { setStandbys(""); return nil }, nil
		},
	}
}

func openPostgres(p Place) (driver.Store, func() error, error) {
	config, err := pgxpool.ParseConfig(p.At)
	if err != nil {
		return nil, nil, err
	}
	if p.hook != nil {
		config.MaxConns, config.ConnConfig.DialFunc = burstPoolSize, postgresBatch.dialer(p.hook)
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, nil, err
	}
	store, err := pgstore.New(pool, pgstore.Options{})
	if err != nil {
		return nil, nil, err
	}
	return p.Broken.wrap(store, nil), func() error {
		err := store.Close()
		pool.Close()
		return err
	}, nil
}
