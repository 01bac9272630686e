package pgstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A querier executes a statement and calls row for each result row. Arguments are strings and
// int64s, which every driver supports. To use the rows, call collect.
type querier interface {
	query(ctx context.Context, row func(scan) error, statement string, args ...any) error
}

type scan func(dest ...any) error

// A database is a connection pool. It discards connections that turn out to be read-only.
type database interface {
	querier

	// transact calls f in a READ COMMITTED transaction.
	transact(ctx context.Context, f func(querier) error) error

	// size returns the number of open connections.
	size() int
}

// collect returns the rows of a statement only if it succeeded. The server sends rows before it
// commits, so the rows of a failed statement may describe a write that was rolled back.
func collect[T any](ctx context.Context, q querier, decode func(scan) (T, error), statement string, args ...any) ([]T, error) {
	var all []T
	err := q.query(ctx, func(scan scan) error {
		v, err := decode(scan)
		all = append(all, v)
		return err
	}, statement, args...)
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil, ctx.Err() // withGrace reports a deadline as a cancellation
	}
	if err == nil {
		// Some drivers cancel the statement when ctx ends and then read its result. A commit that
		// is canceled while it waits for a standby reports success.
		err = ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}

var errNoRow = errors.New("the database returned no row")

// collectOne is collect for a statement that always returns one row.
func collectOne[T any](ctx context.Context, q querier, decode func(scan) (T, error), statement string, args ...any) (v T, err error) {
	all, err := collect(ctx, q, decode, statement, args...)
	if err != nil {
		return v, err
	}
	if len(all) == 0 {
		return v, errNoRow
	}
	return all[0], nil
}

// column decodes a row with one column.
func column[T any](scan scan) (v T, err error) {
	err = scan(&v)
	return v, err
}

func ignore(scan) error { return nil }

// eachRow calls row for each result row of either driver.
func eachRow(rows interface {
	Next() bool
	Scan(...any) error
	Err() error
}, row func(scan) error) error {
	for rows.Next() {
		if err := row(rows.Scan); err != nil {
			return err
		}
	}
	return rows.Err()
}

const (
	// optimisticAttempts is the number of conflicts after which retry uses a transaction.
	optimisticAttempts = 2

	// maxConflicts ends the retries. Other clients rarely cause a conflict once the row is locked.
	maxConflicts = 20

	// timeoutPause limits the rate of retries if the server's timeout is very short.
	timeoutPause = 20 * time.Millisecond
)

// retry calls f until it ends without a conflict. Later attempts run in a READ COMMITTED
// transaction, where f can lock rows and a serializable default cannot abort it.
//
// A server's own, shorter timeout proves no outage, so retry continues for a call's full time.
//
// After a switchover, every pooled connection may lead to the old primary, so retry tries each of
// them and then a new one. If that fails too, calls get one attempt until one succeeds: a server
// that stays read-only must not cost the application its whole pool on every call.
//
// If ctx ends, f can continue in the background for statementGrace. After an error, the caller must
// therefore not use the variables that f sets.
func (s *Store) retry(ctx context.Context, db database, f func(q querier, inTx bool) error) error {
	_, err := bound.Call(ctx, func() (struct{}, error) { return struct{}{}, s.retryAfter(ctx, db, 0, f) })
	return err
}

// retryAfter is retry for a call that counts some conflicts in advance. It always waits for f.
func (s *Store) retryAfter(ctx context.Context, db database, conflicts int, f func(q querier, inTx bool) error) error {
	start := time.Now()
	prepareFailures, reconnects := 0, db.size()
	for {
		err := ctx.Err()
		switch {
		case err != nil:
			return err
		case conflicts < optimisticAttempts:
			err = f(db, false)
		default:
			err = db.transact(ctx, func(q querier) error { return f(q, true) })
		}
		switch {
		case notPrepared(err):
			conflicts++
			prepareFailures++
			if prepareFailures > optimisticAttempts {
				return err // the driver keeps preparing statements, and a transaction did not help
			}
		case isConflict(err) && conflicts >= maxConflicts:
			return &driver.Fault{Kind: driver.Unavailable, Err: fmt.Errorf("the server keeps rejecting the statement: %w", err), Unrecognized: true}
		case isConflict(err):
			conflicts++
		case isServerTimeout(err) && time.Since(start) < lease.CallTimeout:
			s.serverTimeout.Record(err)
			elapsed.Pause(ctx, timeoutPause)
		case isStaleConn(err) && reconnects > 0 && !s.noPrimary.Load():
			reconnects--
			s.lostConns.Add(1)
		default:
			s.noPrimary.Store(state(err) == readOnly)
			return err
		}
	}
}
