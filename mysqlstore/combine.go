package mysqlstore

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/engine"
	"github.com/redlatch/redlatch/internal/batch"
)

// The exported methods in this file implement the engine's groupBackend.

// maxName is the capacity of the name column.
const maxName = 200

// GroupLimits returns the limits for the DB's pool.
func (b *backend) GroupLimits() batch.Limits { return b.groupLimits }

// CanCreateAll is true only on MariaDB. MySQL cannot limit the lock wait of one INSERT, so another
// transaction's lock on a range of names would delay the whole group.
func (b *backend) CanCreateAll() bool {
	t := b.table.Load()
	return t != nil && t.mariaDB
}

// LoadAll is Load for several names, with one statement.
func (b *backend) LoadAll(ctx context.Context, names []string) ([]engine.Record, error) {
	t, err := b.findTable(ctx, false)
	if err != nil {
		return nil, err
	}
	found, now := make(map[string]engine.Record, len(names)), t.now.UnixMicro()
	if t.exists {
		// The join yields a row, and so the time, even if no name matches.
		selection := fmt.Sprintf("%s, COALESCE(name, %s), COALESCE(version, 0), COALESCE(expires, 0), queue"+
			" FROM (SELECT 1) AS one LEFT JOIN %s FORCE INDEX (PRIMARY) ON name IN (%[2]s, %[4]s)",
			nowSQL, floorName, t.name, list(names, ", ", hexLiteral))
		err = b.withConn(ctx, func(conn *sql.Conn) error {
			clear(found) // an earlier attempt may have read some rows
			var rec engine.Record
			var expires int64
			return queryRows(ctx, conn, selection, len(names)+1, func() {
				rec.Expires = time.UnixMicro(expires)
				found[rec.Name] = rec
			}, &now, &rec.Name, &rec.Version, &expires, &rec.Data)
		})
		if err != nil {
			return nil, err
		}
	}
	floor := found[""].Expires // see floorName; new fences must exceed those of deleted rows
	records := make([]engine.Record, len(names))
	for i, name := range names {
		records[i] = engine.Record{Name: name, Version: found[name].Version, Data: found[name].Data, Expires: floor, Now: time.UnixMicro(now)}
	}
	return records, nil
}

// SwapAll is Swap for several records, with one statement. It returns how many it has written.
func (b *backend) SwapAll(ctx context.Context, old, next []engine.Record) (int, error) {
	if slices.ContainsFunc(next, func(rec engine.Record) bool { return len(rec.Name) > maxName }) {
		return 0, nil // INSERT IGNORE would truncate the name
	}
	t, err := b.findTable(ctx, true)
	if err != nil {
		return 0, err
	}
	var written int
	err = b.withConn(ctx, func(conn *sql.Conn) (err error) {
		written, err = t.writeAll(ctx, conn, old, next)
		hadNoEffect := isConflict(err) || isServerTimeout(err) || number(err) == syntaxError
		if hadNoEffect {
			return nil // each record continues alone
		}
		return err
	})
	return written, err
}

// writeAll runs the statement of SwapAll, and returns how many records it has written.
func (t *table) writeAll(ctx context.Context, conn *sql.Conn, old, next []engine.Record) (int, error) {
	if old[0].Version == 0 {
		return countAffected(ctx, conn, t.createAll(old, next))
	}
	if t.mariaDB {
		// The affected rows would include the history rows of a system-versioned table.
		return countReturned(ctx, conn, t.updateAll(old, next)+" RETURNING 1")
	}
	const countPerRow = 2 // MySQL counts an updated duplicate twice
	count, err := countAffected(ctx, conn, t.updateAll(old, next))
	return count / countPerRow, err
}

func countAffected(ctx context.Context, conn *sql.Conn, statement string) (int, error) {
	result, err := conn.ExecContext(ctx, statement)
	if err != nil {
		return 0, err
	}
	count, err := result.RowsAffected()
	return int(count), err
}

// countReturned returns 0 if the statement fails, because the server sends rows before it commits.
func countReturned(ctx context.Context, conn *sql.Conn, statement string) (int, error) {
	rows, err := conn.QueryContext(ctx, statement)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	count := 0
	for rows.Next() {
		count++
	}
	if err := rows.Err(); err != nil {
		return 0, err
	}
	return count, nil
}

// updateAll returns a statement that writes the rows that are unchanged and not locked. The INSERT
// always finds duplicates, because it selects and locks existing rows. An UPDATE can skip locked rows
// only with a join, for which MariaDB creates a temporary table on disk.
func (t *table) updateAll(old, next []engine.Record) string {
	unchanged := list(old, " OR ", func(rec engine.Record) string {
		return fmt.Sprintf("name = x'%x' AND version = %d", rec.Name, rec.Version)
	})
	c := columnsOf(next)
	position := "FIELD(" + t.name + ".name, " + c.names + ")"
	return "INSERT INTO " + t.name + " (name, version, expires, queue)" +
		" SELECT name, 0, 0, x'' FROM " + t.name + " AS `old row` FORCE INDEX (PRIMARY)" +
		" WHERE (" + unchanged + ") AND " + sessionSQL + " = 0" +
		" FOR UPDATE SKIP LOCKED" +
		" ON DUPLICATE KEY UPDATE version = ELT(" + position + ", " + c.versions + ")," +
		" expires = ELT(" + position + ", " + c.expiries + "), queue = ELT(" + position + ", " + c.queues + ")"
}

// createAll returns a statement for MariaDB that inserts the rows that do not exist. It fails instead
// of waiting for a lock. All records come from one LoadAll, so they have the same time.
func (t *table) createAll(old, next []engine.Record) string {
	positions := make([]string, len(next))
	for i := range positions {
		positions[i] = fmt.Sprintf("SELECT %d AS i", i+1)
	}
	c := columnsOf(next)
	latest := old[0].Now.Add(engine.MaxCreateDelay)
	return fmt.Sprintf("/*M! SET STATEMENT innodb_lock_wait_timeout = 0 FOR */"+
		" INSERT IGNORE INTO %s (name, version, expires, queue)"+
		" SELECT ELT(i, %s), ELT(i, %s), ELT(i, %s), ELT(i, %s) FROM (%s) AS positions WHERE %s <= %d AND %s = 0",
		t.name, c.names, c.versions, c.expiries, c.queues, strings.Join(positions, " UNION ALL "), nowSQL, latest.UnixMicro(), sessionSQL)
}

// columnLists holds the values of each column as a list of literals.
type columnLists struct{ names, versions, expiries, queues string }

func columnsOf(records []engine.Record) columnLists {
	return columnLists{
		names:    list(records, ", ", func(rec engine.Record) string { return hexLiteral(rec.Name) }),
		versions: list(records, ", ", func(rec engine.Record) string { return fmt.Sprint(rec.Version) }),
		expiries: list(records, ", ", func(rec engine.Record) string { return fmt.Sprint(rec.Expires.UnixMicro()) }),
		queues:   list(records, ", ", func(rec engine.Record) string { return hexLiteral(rec.Data) }),
	}
}

func hexLiteral[T string | []byte](value T) string { return fmt.Sprintf("x'%x'", value) }

// list formats the items and joins them.
func list[T any](items []T, separator string, format func(T) string) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = format(item)
	}
	return strings.Join(texts, separator)
}
