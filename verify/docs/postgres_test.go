package docs

import (
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/pgstore"
)

// The PostgreSQL example in the manual.
var _ = inPostgres

func inPostgres(pool *pgxpool.Pool) (*redlatch.Locker, error) {
	store, err := pgstore.New(pool, pgstore.Options{}) // the application's *pgxpool.Pool; NewSQL takes a *sql.DB
	if err != nil {
		return nil, err
	}
	return redlatch.New(store, redlatch.Config{})
}
