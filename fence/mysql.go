package fence

import (
	"context"
	"database/sql"
	_ "embed"
	"encoding/hex"
	"fmt"
)

// MySQLSchema is the SQL that creates the table for [GuardMySQLTx]. It is idempotent.
//
//go:embed mysql_schema.sql
var MySQLSchema string

// mysqlGuard records the token if its fence is higher than the row's, and locks the row in any case.
// Locking a missing row with a read would deadlock concurrent inserts. The holder is assigned first,
// because an assignment sees the earlier ones.
//
//go:embed mysql_guard.sql
var mysqlGuard string

// maxMySQLResource is the size of the resource column. Outside strict mode, MySQL would truncate a
// longer name.
const maxMySQLResource = 1024

// GuardMySQLTx is [GuardTx] for MySQL and MariaDB. The resource's name has at most 1,024 bytes. Call
// it before the transaction's first read, which fixes its snapshot.
//
// A holder that stalls in its transaction blocks the next one. Set wait_timeout to limit that.
func GuardMySQLTx(ctx context.Context, tx *sql.Tx, resource string, t Token) error {
	if err := (Token{}).Admits(t); err != nil {
		return err
	}
	if len(resource) > maxMySQLResource {
		return fmt.Errorf("resource name has %d bytes: use at most %d", len(resource), maxMySQLResource)
	}
	key := hex.EncodeToString([]byte(resource)) // independent of the connection's character set
	if _, err := tx.ExecContext(ctx, mysqlGuard, key, t.Fence, t.Holder, t.Fence, t.Holder, t.Fence); err != nil {
		return err
	}
	// The number of affected rows cannot distinguish a stale holder from one that repeats its
	// fence. A locking read returns the current row, whatever the transaction's snapshot.
	const query = "SELECT fence, holder FROM redlatch_fences WHERE resource = UNHEX(?) FOR UPDATE"
	var last Token
	if err := tx.QueryRowContext(ctx, query, key).Scan(&last.Fence, &last.Holder); err != nil {
		return err
	}
	if last != t {
		return &StaleError{Got: t, Last: last}
	}
	return nil
}
