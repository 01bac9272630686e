// Package pgurl registers the PostgreSQL URL schemes with [github.com/redlatch/redlatch/stores.Open].
// Import it for its side effect.
//
//	postgres://[user:password@]host[:5432]/DATABASE
//
// libpq's parameters, environment variables and files apply. Parameters that tune an application's
// pool are ignored. The underlying store is a *pgstore.Store.
package pgurl

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/pgstore"
)

func init() { opener.Register(open, storeurl.Postgres) }

func open(ctx context.Context, u storeurl.URL, o opener.Options) (*opener.Conn, error) {
	config, err := poolConfig(u, o)
	if err != nil {
		return nil, err
	}
	pool, err := pgxpool.NewWithConfig(context.WithoutCancel(ctx), config)
	if err != nil {
		return nil, err
	}
	var options pgstore.Options
	o.Configure(&options)
	store, err := pgstore.New(pool, options)
	if err != nil {
		pool.Close()
		return nil, err
	}
	return &opener.Conn{Store: store, Client: pool, CloseClient: pool.Close}, nil
}
