package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"
)

const (
	// sweepPage exceeds the rows that a busy Store creates during the three statements of a page.
	// From 1,000 values, MariaDB turns a list into a subquery, which can scan the table.
	sweepPage = 900

	// sweepWindow is the number of rows that a sweep examines in a table without an index on expires.
	sweepWindow = 20_000

	// minExpired is how many rows of a window must have expired for the sweep to examine the next.
	minExpired = sweepWindow / 10

	// sweepStepTimeout limits how long a sweep can keep a connection from renewals.
	sweepStepTimeout = 5 * time.Second

	// cursorPrefix distinguishes a cursor from the {} with which the floor row is created.
	cursorPrefix = ">"
)

// Sweep implements engine.Backend. With an index on expires, it reads only expired rows. Without one,
// it examines the next window of names, and continues while enough of them have expired.
func (b *backend) Sweep(ctx context.Context) error {
	t := b.table.Load()
	if t == nil {
		return nil
	}
	if t.indexed {
		_, err := b.deleteExpired(ctx, t, "", afterNames)
		return err
	}
	for {
		after, last, err := b.nextWindow(ctx, t)
		if err != nil {
			return err
		}
		n, err := b.deleteExpired(ctx, t, after, last)
		if err != nil || last == afterNames || n < minExpired {
			return err
		}
	}
}

func (b *backend) sweepStep(ctx context.Context, f func(context.Context, *sql.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, b.sweepTimeout)
	defer cancel()
	return b.withConn(ctx, func(conn *sql.Conn) error { return f(ctx, conn) })
}

// nextWindow returns a range of names and moves the cursor past it. The cursor is in the table, so
// that a short-lived process continues where another stopped.
func (b *backend) nextWindow(ctx context.Context, t *table) (after, last string, err error) {
	err = b.sweepStep(ctx, func(ctx context.Context, conn *sql.Conn) error {
		var cursor, end sql.NullString
		err := queryRow(ctx, conn, fmt.Sprintf("(SELECT queue FROM %s WHERE name = %s)", t.name, floorName), &cursor)
		if err != nil {
			return err
		}
		_, after, _ = strings.Cut(cursor.String, cursorPrefix)
		err = queryRow(ctx, conn, fmt.Sprintf(
			"(SELECT name FROM %s WHERE name > x'%x' ORDER BY name LIMIT 1 OFFSET %d)", t.name, after, sweepWindow-1), &end)
		last = cmp.Or(end.String, afterNames)
		if err != nil || end.String == after { // the table fits in one window
			return err
		}
		return updateFloor(ctx, conn, t, 0, cursorPrefix+end.String)
	})
	return after, last, err
}

// deleteExpired deletes the expired rows in a range of names, and returns how many it found. It
// deletes by key, because a DELETE that scans the table would lock the rows of held locks.
//
// Each page continues where the previous one ended. Deleted rows stay in the index until the server
// purges them, so a page that started at the beginning would pass all of them again.
func (b *backend) deleteExpired(ctx context.Context, t *table, after, last string) (n int, err error) {
	var floor int64 // the latest expiry found
	for more := true; more && (err == nil || isConflict(err)); {
		selection := fmt.Sprintf("expires >= %d AND LENGTH(name) > 0 ORDER BY expires", floor) // comparing the name could select the primary key
		if !t.indexed {
			selection = fmt.Sprintf("name > x'%x' AND name <= x'%x' ORDER BY name", after, last)
		}
		err = b.sweepStep(ctx, func(ctx context.Context, conn *sql.Conn) error {
			var keys, versions []string
			var version, expires int64
			err := query(ctx, conn, fmt.Sprintf(
				"name, version, expires FROM %s WHERE expires < %s AND %s = 0 AND %s LIMIT %d", t.name, nowSQL, sessionSQL, selection, sweepPage),
				func() {
					keys, versions = append(keys, hexLiteral(after)), append(versions, fmt.Sprint(version))
					floor = max(floor, expires)
				}, &after, &version, &expires)
			n, more = n+len(keys), len(keys) == sweepPage
			if err != nil || len(keys) == 0 {
				return err
			}
			if err := updateFloor(ctx, conn, t, floor, ""); err != nil {
				return err
			}
			// Versions are random, so they need not be paired with their names. The server would compare
			// each row with every pair.
			unchanged := fmt.Sprintf("name IN (%s) AND version IN (%s) AND expires <= %d", strings.Join(keys, ", "), strings.Join(versions, ", "), floor)
			// Only the multiple-table syntax accepts an index hint. MariaDB's safe update mode rejects it.
			_, err = conn.ExecContext(ctx, fmt.Sprintf(
				"/*M! SET STATEMENT sql_safe_updates = 0 FOR */ DELETE %s FROM %[1]s FORCE INDEX (PRIMARY) WHERE %s", t.name, unchanged))
			return err
		})
	}
	return n, err
}

// updateFloor raises the floor and stores the cursor. An empty cursor leaves the stored one unchanged.
func updateFloor(ctx context.Context, conn *sql.Conn, t *table, floor int64, cursor string) error {
	text := fmt.Sprintf("INSERT INTO %s (name, version, expires, queue) VALUES (%s, 1, %d, x'%x')"+
		" ON DUPLICATE KEY UPDATE expires = GREATEST(expires, %[3]d)", t.name, floorName, floor, cmp.Or(cursor, "{}"))
	if cursor != "" {
		text += fmt.Sprintf(", queue = x'%x'", cursor)
	}
	_, err := conn.ExecContext(ctx, text)
	return err
}
