//go:build unix

package fenced

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/fence"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// docs/fencing.md links to these examples for pgx and GORM.

func invoiceWithPgx(ctx context.Context, locks *redlatch.Locker, pool *pgxpool.Pool) error {
	err := locks.Do(ctx, "invoices", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := fence.GuardPgxTx(ctx, tx, "invoices", fence.Of(held)); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "INSERT INTO invoices (cents) VALUES (500)")
			return err
		})
	})
	return err
}

type Invoice struct{ Cents int }

func invoiceWithGORM(ctx context.Context, locks *redlatch.Locker, db *gorm.DB) error {
	err := locks.Do(ctx, "invoices", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
		return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			if err := fence.GuardTx(ctx, sqlTx(tx.Statement.ConnPool), "invoices", fence.Of(held)); err != nil {
				return err
			}
			return tx.Create(&Invoice{Cents: 500}).Error
		})
	})
	return err
}

func sqlTx(conn gorm.ConnPool) *sql.Tx {
	if prepared, ok := conn.(*gorm.PreparedStmtTX); ok { // with PrepareStmt
		return sqlTx(prepared.Tx)
	}
	return conn.(*sql.Tx) // panics outside a transaction
}

func openPool(t *testing.T, url string) *pgxpool.Pool {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

func TestLibrariesGuardTheirTransactionsWithALockOnRedis(t *testing.T) {
	t.Parallel()
	locks, err := locker(servertest.Redis(t, servertest.RedisConfig{}).Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(context.Background()) //nolint:errcheck // no lock is held
	server := newDatabase(t)
	server.Query(fence.Schema + "CREATE TABLE invoices (cents int)")
	pool := openPool(t, server.url)
	withGORM := func(config *gorm.Config) func() error {
		db, err := gorm.Open(gormpostgres.New(gormpostgres.Config{Conn: open(t, server.url)}), config)
		if err != nil {
			t.Fatal(err)
		}
		return func() error { return invoiceWithGORM(t.Context(), locks, db) }
	}
	for name, invoice := range map[string]func() error{
		"pgx":                   func() error { return invoiceWithPgx(t.Context(), locks, pool) },
		"GORM":                  withGORM(&gorm.Config{}),
		"GORM with PrepareStmt": withGORM(&gorm.Config{PrepareStmt: true}),
	} {
		server.Query("TRUNCATE invoices, redlatch_fences")
		if err := errors.Join(invoice(), invoice()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		later := token(1<<62, 1)
		server.Query(fmt.Sprintf("UPDATE redlatch_fences SET fence = %d, holder = '%s'", later.Fence, later.Holder))
		err := invoice()
		if stale, ok := errors.AsType[*fence.StaleError](err); !ok || stale.Last != later {
			t.Errorf("%s: after a later holder's write: %v, want a StaleError with its token", name, err)
		}
		if got := server.Query("SELECT count(*) FROM invoices"); got != "2" {
			t.Errorf("%s: %s invoices were written, want 2", name, got)
		}
	}
}

func TestPgxGuardRejectsAMissingFence(t *testing.T) {
	t.Parallel()
	server := newDatabase(t)
	server.Query(fence.Schema)
	err := pgx.BeginFunc(t.Context(), openPool(t, server.url), func(tx pgx.Tx) error {
		return fence.GuardPgxTx(t.Context(), tx, "invoices", fence.Token{})
	})
	if !errors.Is(err, fence.ErrStale) {
		t.Errorf("err = %v, want ErrStale", err)
	}
}
