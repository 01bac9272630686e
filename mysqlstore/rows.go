package mysqlstore

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"time"

	"github.com/redlatch/redlatch/engine"
)

// Statements contain names and data as hexadecimal literals. These mean the same in every character
// set and sql_mode, and unlike placeholders they need no round trip to prepare.

const (
	// floorName is the key of a row that is not a lock. Its expires is the latest of any deleted row,
	// and its queue is the cursor of sweeps.
	floorName = "x''"

	// maxQueue is the capacity of a MEDIUMBLOB. Without strict mode, the server truncates more.
	maxQueue = 1<<24 - 1

	// afterNames sorts after every name, because no name contains this byte.
	afterNames = "\xff"

	listPage = 1000
)

// Load implements engine.Backend.
func (b *backend) Load(ctx context.Context, name string) (engine.Record, error) {
	t, err := b.findTable(ctx, false)
	if err != nil {
		return engine.Record{}, err
	}
	rec := engine.Record{Name: name, Now: t.now}
	if !t.exists {
		return rec, nil
	}
	var now, floor int64
	err = b.withConn(ctx, func(conn *sql.Conn) error {
		return queryRow(ctx, conn, fmt.Sprintf(
			"%s, COALESCE(l.version, 0), l.queue, COALESCE(f.expires, 0) FROM (SELECT 1) AS one"+
				" LEFT JOIN %s AS l ON l.name = x'%x' LEFT JOIN %[2]s AS f ON f.name = %[4]s", nowSQL, t.name, name, floorName),
			&now, &rec.Version, &rec.Data, &floor)
	})
	rec.Now, rec.Expires = time.UnixMicro(now), time.UnixMicro(floor)
	return rec, err
}

// Swap implements engine.Backend. A write always changes the version, so the count of affected rows
// does not depend on clientFoundRows.
func (b *backend) Swap(ctx context.Context, old, next engine.Record) (bool, error) {
	if len(next.Data) > maxQueue {
		return false, refusal("the queue of %q would exceed %d bytes: limit its waiters", next.Name, maxQueue)
	}
	t, err := b.findTable(ctx, true)
	if err != nil {
		return false, err
	}
	var write string
	if old.Version == 0 {
		write = fmt.Sprintf("INSERT INTO %s (name, version, expires, queue) SELECT x'%x', %d, %d, x'%x' FROM DUAL WHERE %s <= %d",
			t.name, next.Name, next.Version, next.Expires.UnixMicro(), next.Data, nowSQL, old.Now.Add(engine.MaxCreateDelay).UnixMicro())
	} else {
		write = fmt.Sprintf("UPDATE %s SET version = %d, expires = %d, queue = x'%x' WHERE name = x'%x' AND version = %d",
			t.name, next.Version, next.Expires.UnixMicro(), next.Data, next.Name, old.Version)
	}
	return b.write(ctx, write)
}

// Reserve implements engine.Reserver.
func (b *backend) Reserve(ctx context.Context, name string, version int64) error {
	t, err := b.findTable(ctx, true)
	if err != nil {
		return err
	}
	_, err = b.write(ctx, fmt.Sprintf("UPDATE %s SET version = %d WHERE name = x'%x' AND version < %[2]d", t.name, version, name))
	return err
}

// write runs a statement that ends with a WHERE clause, and reports whether it changed a row.
func (b *backend) write(ctx context.Context, statement string) (changed bool, err error) {
	statement += " AND " + sessionSQL + " = 0"
	err = b.withConn(ctx, func(conn *sql.Conn) error {
		result, err := conn.ExecContext(ctx, statement)
		if err != nil {
			return err
		}
		n, err := result.RowsAffected()
		changed = n == 1
		return err
	})
	if isConflict(err) {
		return false, nil
	}
	return changed, err
}

// List implements engine.Backend. It holds no connection while it yields.
func (b *backend) List(ctx context.Context, prefix string) iter.Seq2[engine.Record, error] {
	return func(yield func(engine.Record, error) bool) {
		for from := max(prefix, "\x00"); ; {
			page, err := b.readPage(ctx, from, prefix+afterNames)
			if err != nil {
				yield(engine.Record{}, err)
				return
			}
			for _, rec := range page {
				if !yield(rec, nil) {
					return
				}
			}
			if len(page) < listPage {
				return
			}
			from = page[len(page)-1].Name + "\x00"
		}
	}
}

func (b *backend) readPage(ctx context.Context, from, to string) (page []engine.Record, err error) {
	t, err := b.findTable(ctx, false)
	if err != nil || !t.exists {
		return nil, err
	}
	err = b.withConn(ctx, func(conn *sql.Conn) error {
		page = nil // an earlier attempt may have read some rows
		var now int64
		if err := queryRow(ctx, conn, nowSQL, &now); err != nil {
			return err
		}
		rec := engine.Record{Now: time.UnixMicro(now)}
		return query(ctx, conn, fmt.Sprintf(
			"name, version, queue FROM %s WHERE name >= x'%x' AND name < x'%x' ORDER BY name LIMIT %d", t.name, from, to, listPage),
			func() { page = append(page, rec) }, &rec.Name, &rec.Version, &rec.Data)
	})
	return page, err
}
