package docs

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/pgstore"
)

// The PostgreSQL examples in the manual.
var _ = []any{inPostgres, guarded}

func inPostgres(pool *pgxpool.Pool) (*redlatch.Locker, error) {
	store, err := pgstore.New(pool, pgstore.Options{}) // the application's *pgxpool.Pool; NewSQL takes a *sql.DB
	if err != nil {
		return nil, err
	}
	return redlatch.New(store, redlatch.Config{})
}

func guarded(ctx context.Context, pool *pgxpool.Pool, locks *redlatch.Locker) error {
	err := locks.Do(ctx, "invoices/2026-12", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := pgstore.Guard(ctx, tx, held); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "UPDATE invoices SET sent = now() WHERE month = '2026-12'")
			return err
		})
	})
	return err
}
