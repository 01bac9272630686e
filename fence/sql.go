package fence

import (
	"context"
	"database/sql"
	_ "embed"
)

// Schema is the SQL that creates the PostgreSQL table for [GuardTx]. It is idempotent. It closes a
// new table to anon and authenticated, the roles of Supabase's public API.
//
// Run it once, in a migration. Processes that run it concurrently can fail with SQLSTATE 23505.
//
//go:embed schema.sql
var Schema string

// guard records the token unless the row has a higher fence, or the same fence from another holder.
// In both cases the row stays locked until the transaction ends, so the next writer sees the outcome.
//
//go:embed guard.sql
var guard string

// GuardTx checks that t may write the resource. If it returns a [StaleError], the caller must roll
// back. Call it first in the transaction: the next holder's GuardTx then blocks until the
// transaction ends, which protects all of its statements, including inserts. Under REPEATABLE READ,
// the blocked call can then fail with a serialization error, and its transaction must be repeated.
//
// The database must be PostgreSQL. For MySQL, use [GuardMySQLTx]. For a pgx.Tx, use [GuardPgxTx].
//
// A holder that stalls in its transaction blocks the next one. Set
// idle_in_transaction_session_timeout to limit that.
//
// A lagging replica may lack the previous holder's writes. To read from a physical replica, first
// commit a transaction on the primary that only calls GuardTx. Then repeat this query on the
// replica, with the resource and your fence, until it returns true:
//
//	SELECT coalesce(max(fence), 0) >= $2 FROM redlatch_fences WHERE resource = $1
//
// The replica then has all writes that were committed before your fence.
func GuardTx(ctx context.Context, tx *sql.Tx, resource string, t Token) error {
	if err := (Token{}).Admits(t); err != nil {
		return err // the statement would accept a zero fence for a new resource
	}
	res, err := tx.ExecContext(ctx, guard, resource, t.Fence, t.Holder)
	if err != nil {
		return err
	}
	if changed, err := res.RowsAffected(); err != nil || changed == 1 {
		return err
	}
	return staleError(t, tx.QueryRowContext(ctx, lastWriter, resource))
}

// GuardPgxTx is [GuardTx] for a pgx.Tx. The type parameters are inferred from tx, so that this
// package need not import pgx. A pool or a connection is not a transaction, and does not compile.
func GuardPgxTx[Tag interface{ RowsAffected() int64 }, Row scanner](ctx context.Context, tx pgxTx[Tag, Row], resource string, t Token) error {
	if err := (Token{}).Admits(t); err != nil {
		return err
	}
	tag, err := tx.Exec(ctx, guard, resource, t.Fence, t.Holder)
	if err != nil || tag.RowsAffected() == 1 {
		return err
	}
	return staleError(t, tx.QueryRow(ctx, lastWriter, resource))
}

type pgxTx[Tag, Row any] interface {
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)
	QueryRow(ctx context.Context, sql string, args ...any) Row
	Commit(ctx context.Context) error // never called; only a transaction has it
}

type scanner interface{ Scan(dest ...any) error }

const lastWriter = "SELECT fence, holder FROM redlatch_fences WHERE resource = $1"

// staleError returns the error for a rejected token, given the result of lastWriter.
func staleError(t Token, row scanner) error {
	var last Token
	if err := row.Scan(&last.Fence, &last.Holder); err != nil {
		return err
	}
	return &StaleError{Got: t, Last: last}
}
