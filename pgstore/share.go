package pgstore

import (
	"context"
	"slices"

	"github.com/redlatch/redlatch/internal/batch"
)

// Concurrent updates and inspections of different rows share their reads and their writes. Each
// handles the result as that of its own statement. A transaction shares nothing.

// A readKind identifies the reads that can share a statement.
type readKind struct {
	db           database
	statements   statementPair // a form of read.sql
	readOnlyRule readOnlyRule
}

// readOne reads a row with a statement of its own.
func (k readKind) readOne(ctx context.Context, q querier, name string) (row, error) {
	return collectOne(ctx, q, scanRow(k.readOnlyRule), k.statements.one, name)
}

// readShared reads a row with a statement that is sent after the call has begun.
func (s *Store) readShared(ctx context.Context, k readKind, name string) (row, error) {
	return s.reads.Do(ctx, k, name, name, func() (row, error) { return k.readOne(ctx, k.db, name) })
}

func readTogether(ctx context.Context, k readKind, names []string) []batch.Result[row] {
	results := make([]batch.Result[row], len(names))
	rows, err := collect(ctx, k.db, scanRow(k.readOnlyRule), k.statements.many, encode(names))
	if isRejected(err) {
		return results // one name may be the cause, so each continues alone
	}
	for i, name := range names {
		if j := slices.IndexFunc(rows, func(r row) bool { return r.name == name }); j >= 0 {
			results[i] = batch.Result[row]{Done: true, Value: rows[j]}
		} else if err != nil {
			results[i] = batch.Result[row]{Done: true, Err: err}
		}
	}
	return results
}

// A writeKind identifies the writes that can share a statement.
type writeKind struct {
	db         database
	statements statementPair // a form of write.sql
}

// A rowWrite replaces an existing row, and sends its notifications if it succeeds.
type rowWrite struct {
	change        change
	notifications []notification
}

// writeOne writes a row with a statement of its own, and reports whether the row was unchanged.
func (k writeKind) writeOne(ctx context.Context, q querier, w rowWrite) (written bool, err error) {
	c, notifications := w.change, append([]notification{}, w.notifications...) // not nil, which JSON encodes as null
	rows, err := collect(ctx, q, column[int64], k.statements.one,
		c.Name, c.Was, c.Writer, c.At, int64(c.Last), c.Until, c.Alone, c.Queue, encode(notifications))
	return len(rows) > 0, err
}

// writeRows runs a form of write.sql, and returns the names of the rows that it has written.
func writeRows(ctx context.Context, q querier, statement string, writes ...rowWrite) ([]string, error) {
	changes, notifications := make([]change, len(writes)), []notification{} // not nil, which JSON encodes as null
	for i, w := range writes {
		changes[i], notifications = w.change, append(notifications, w.notifications...)
	}
	return collect(ctx, q, column[string], statement, encode(changes), encode(notifications))
}

func writeTogether(ctx context.Context, k writeKind, writes []rowWrite) []batch.Result[bool] {
	results := make([]batch.Result[bool], len(writes))
	written, err := writeRows(ctx, k.db, k.statements.many, writes...)
	if isRejected(err) {
		return results // one row may be the cause, so each continues alone
	}
	for i, w := range writes {
		results[i] = batch.Result[bool]{Done: true, Value: slices.Contains(written, w.change.Name), Err: err}
	}
	return results
}
