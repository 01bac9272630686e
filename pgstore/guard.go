package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/redlatch/redlatch/lease"
)

// Hold identifies an acquired lock. *redlatch.Held implements it.
type Hold interface {
	StoreName() string
	Token() string
}

// Guard binds a transaction to a lock stored in the same database: no conflicting claim acquires the
// lock until the transaction ends, even if the lease expires. If h no longer holds the lock, Guard
// returns [lease.ErrLost], and the caller must roll back; a *redlatch.Held is no longer valid after
// that.
//
//	err := locks.Do(ctx, "invoices/2026-12", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
//		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//			if err := pgstore.Guard(ctx, tx, held); err != nil {
//				return err
//			}
//			_, err := tx.Exec(ctx, "INSERT INTO invoices …")
//			return err
//		})
//	})
//
// Call Guard first in the transaction, and end the transaction before releasing the lock. The
// transaction's search path must lead to the Store's table. Renewals continue meanwhile, other
// readers can come and go, and free semaphore slots can be acquired. A released slot becomes free
// only when none of the semaphore's holders has a guarded transaction open.
//
// A process that stalls in its transaction blocks the lock; idle_in_transaction_session_timeout
// limits that.
//
// For work in another database, use fence.GuardTx, which rejects the writes of a stale holder.
func Guard(ctx context.Context, tx pgx.Tx, h Hold) error {
	return guard(ctx, pgxQuerier{conn: tx}, h)
}

// GuardSQL is [Guard] for database/sql.
func GuardSQL(ctx context.Context, tx *sql.Tx, h Hold) error {
	return guard(ctx, sqlQuerier{conn: tx}, h)
}

var errForeignToken = errors.New("the token was not issued by this store")

func guard(ctx context.Context, tx querier, h Hold) error {
	token, err := lease.ParseToken(h.Token())
	if err != nil {
		return fmt.Errorf("%w: %w", errForeignToken, err)
	}
	rows, err := collect(withoutGrace(ctx), tx, scanRow(rejectReadOnly), guardSQL, h.StoreName())
	if err != nil {
		return err
	}
	if len(rows) > 0 {
		r, err := rows[0].parse()
		if err != nil {
			return err
		}
		st := r.queue.Standing(token.ID, r.clock)
		if st.State == lease.Held && st.Ticket == token.Ticket {
			return nil
		}
	}
	if held, ok := h.(interface{ MarkLost() }); ok {
		held.MarkLost()
	}
	return fmt.Errorf("%w: this token no longer holds %s; roll the transaction back", lease.ErrLost, lease.Printable(h.StoreName()))
}
