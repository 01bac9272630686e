// Package pgurl registers the PostgreSQL URL schemes with [github.com/redlatch/redlatch/stores.Open].
// Import it for its side effect.
//
//	postgres://[user:password@]host[:5432]/DATABASE
//
// libpq's parameters, environment variables and files apply. The store opens up to seven
// connections, or fewer with a parameter such as pool_max_conns. Other parameters that tune an
// application's pool are ignored. The underlying store is a *pgstore.Store.
//
// A store with one connection prepares its statements over TCP, if no pooler or proxy is in between. Any
// default_query_exec_mode other than cache_statement prevents that.
//
// Unlike in libpq, sslpassword cannot decrypt a PKCS #8 key.
//
// The parameters search_path, schema, currentSchema and schema_search_path select the schema of the
// lock table. Only search_path always replaces a table that is already on the role's search path.
//
// The parameters tls_ca, tls_cert and sslaccept=strict raise sslmode to verify-full, unless it is
// disable or verify-ca. The parameters ssl=true and skip_verify=true raise it to at least require,
// and then replace PGSSLMODE.
// Without a CA file, verify-ca uses the system's roots and also verifies the host name.
//
// If the URL has several hosts, standbys are skipped, and only the first host is looked up in
// .pgpass. Each must complete the login within 2 s, unless connect_timeout is set.
package pgurl

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/pgstore"
)

const (
	// maxConns is small because the application needs the server's connections.
	maxConns = 7

	// privateConns is how many of them the store opens outside the pool, for renewals and notifications.
	privateConns = 3
)

func init() { opener.Register(open, storeurl.Postgres) }

func open(ctx context.Context, u storeurl.URL, o opener.Options) (*opener.Conn, error) {
	config, err := poolConfig(u, o)
	if err != nil {
		return nil, err
	}
	limit := min(cmp.Or(u.MaxConns, maxConns), maxConns)
	config.MaxConns = int32(max(limit-privateConns, 1))
	pool, err := pgxpool.NewWithConfig(context.WithoutCancel(ctx), config)
	if err != nil {
		return nil, err
	}
	options := pgstore.Options{SingleConnection: limit <= privateConns}
	o.Configure(&options)
	store, err := pgstore.New(pool, options)
	if err != nil {
		pool.Close()
		return nil, err
	}
	batch.HidePool(store)
	store.OnWarning(o.OnWarning)
	return &opener.Conn{Store: store, Client: pool, CloseClient: pool.Close}, nil
}
