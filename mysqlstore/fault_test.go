package mysqlstore

import (
	"context"
	"fmt"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// MariaDB has neither of these errors.
func TestErrorsOfMySQLAreClassified(t *testing.T) {
	b := new(backend)
	offline := &mysql.MySQLError{Number: 3032, Message: "The server is currently in offline mode"}
	if err := b.fault(t.Context(), offline); !driver.Outage(err) {
		t.Errorf("%v is not an outage", err)
	}
	blocked := &mysql.MySQLError{Number: 3955, Message: "Account is blocked"}
	refused(t, b.fault(t.Context(), blocked), driver.Denied, "Account is blocked")
}

func TestFailedCommitIsNotAConflict(t *testing.T) {
	t.Parallel()
	db := openDB(t, server.DSN(server.NewDatabase()))
	exec(t, db, Schema)
	exec(t, db, "CREATE TRIGGER reject BEFORE INSERT ON redlatch_locks FOR EACH ROW"+
		" SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1180, MESSAGE_TEXT = 'Got error 1 during COMMIT'")
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	_, err := storeOn(t, db, Options{}).Join(ctx, "report", claim())
	refused(t, err, driver.Unavailable, "during COMMIT")
}

// Group Replication reports the loser of two concurrent writes in this way.
func TestDeadlockDuringCommitIsAConflict(t *testing.T) {
	for message, want := range map[string]bool{
		"Got error 149 during COMMIT":                                      true,
		"Got error 149 - 'Lock deadlock; Retry transaction' during COMMIT": true,
		"Got error 1 - 'Operation not permitted' during COMMIT":            false,
	} {
		if got := isConflict(&mysql.MySQLError{Number: 1180, Message: message}); got != want {
			t.Errorf("%s: isConflict = %t, want %t", message, got, want)
		}
	}
}

func TestTableThatRejectsRowsIsIncompatible(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	db := openDB(t, dsn+"?sql_mode=STRICT_TRANS_TABLES")
	for i, change := range []string{"ADD tenant INT NOT NULL", "ADD CHECK (version < 0)"} {
		o := Options{Table: fmt.Sprint("locks", i)}
		exec(t, db, "CREATE TABLE "+o.Table+" "+schema1)
		exec(t, db, "ALTER TABLE "+o.Table+" "+change)
		refused(t, tryJoin(t, storeOn(t, db, o)), driver.Misplaced, o.Table+" has an incompatible definition")
	}

	// Without strict mode, the server fills the extra column.
	must(t, tryJoin(t, storeOn(t, openDB(t, dsn+"?sql_mode=''"), Options{Table: "locks0"})))
}

// A real timeout would also end other statements on a slow machine.
func TestStatementIsRepeatedAfterServerTimeout(t *testing.T) {
	t.Parallel()
	for _, number := range []int{1205, 1969, 3024} {
		t.Run(fmt.Sprint(number), func(t *testing.T) {
			db := openDB(t, server.DSN(server.NewDatabase()))
			db.SetMaxOpenConns(1) // @writes belongs to the session
			exec(t, db, Schema)
			exec(t, db, fmt.Sprintf(`CREATE TRIGGER time_out BEFORE INSERT ON redlatch_locks FOR EACH ROW BEGIN
				SET @writes = COALESCE(@writes, 0) + 1;
				IF @writes <= 3 THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = %d; END IF; END`, number))
			s := storeOn(t, db, Options{})
			servertest.RetryIfSlow(t, lease.CallTimeout, func() error { return tryJoin(t, s) })
			join(t, s, "report", claim(), lease.Waiting)
		})
	}
}
