package main

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/pgstore"
)

// openPostgres opens a store in the database that a program has already.
func (a *app) openPostgres(u storeurl.URL) (*opened, error) {
	pool, store, err := a.connectPostgres(u)
	if err != nil {
		return nil, err
	}
	return &opened{Store: store, onClose: pool.Close}, nil
}

// connectPostgres makes the pool of a URL and the store in it; both are the caller's to close. That dials nothing yet.
func (a *app) connectPostgres(u storeurl.URL) (*pgxpool.Pool, *pgstore.Store, error) {
	password, err := a.password(u)
	if err != nil {
		return nil, nil, err
	}
	config, err := pgxpool.ParseConfig(u.Database)
	if err != nil {
		return nil, nil, usage("%s: what PostgreSQL's library says of the URL: %v", u.Redacted(), a.scrub(err.Error()))
	}
	if u.User != "" {
		config.ConnConfig.User = u.User
	}
	if password != "" {
		config.ConnConfig.Password = password
	}
	config.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec // most statements are sent once: to prepare them would take longer
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, nil, unavailable("%s: %v", u.Redacted(), err)
	}
	store, err := pgstore.New(pool, pgstore.Options{})
	if err != nil {
		pool.Close()
		return nil, nil, usage("%s: %v", u.Redacted(), err)
	}
	return pool, store, nil
}
