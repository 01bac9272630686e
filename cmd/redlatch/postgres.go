package main

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/pgconnect"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/pgstore"
)

func (a *app) openPostgres(u storeurl.URL) (*opened, error) {
	pool, store, err := a.connectPostgres(u, pgstore.Options{})
	if err != nil {
		return nil, err
	}
	return &opened{Store: store, onClose: pool.Close}, nil
}

// connectPostgres returns a pool and a store for u without dialing. The caller must close both.
func (a *app) connectPostgres(u storeurl.URL, o pgstore.Options) (*pgxpool.Pool, *pgstore.Store, error) {
	if err := a.checkCredentials(u); err != nil {
		return nil, nil, err
	}
	config, err := pgconnect.Config(u, pgconnect.Hooks{Password: func() (string, error) { return a.password(u) }, Warn: a.warn})
	if err != nil {
		return nil, nil, usage("the store's URL: %v", err)
	}
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, nil, unavailable("%s: %v", u.Redacted(), err)
	}
	o.SingleConnection = true // hundreds of jobs may share one server
	store, err := pgstore.New(pool, o)
	if err != nil {
		pool.Close()
		return nil, nil, usage("%s: %v", u.Redacted(), err)
	}
	return pool, store, nil
}

func (a *app) examinePostgres(u storeurl.URL, o *doctorOptions) error {
	pool, store, err := a.connectPostgres(u, pgstore.Options{NoCreate: true})
	if err != nil {
		return err
	}
	defer bound.Close(closeTime, pool.Close)
	defer store.Close()
	facts := checkup.AskDatabase(context.Background(), pool, store, checkup.Terms{TTL: o.ttl, Watch: o.watch})
	d := diagnosis{store: u.Redacted(), found: checkup.Postgres(facts)}
	d.unreached(facts.Reach)
	return a.tell(&d, o)
}
