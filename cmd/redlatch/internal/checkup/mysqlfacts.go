package checkup

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/mysqlstore"
)

// MySQLFacts holds the facts about a MySQL or MariaDB server.
type MySQLFacts struct {
	Reach error // why it cannot be queried; if set, the other fields are empty
	Trial error
	Facts Facts // only the clock and the requirements

	Variables map[string]string // global variables and status, by name in lower case
	Grants    error             // why this user cannot write to the table
	Create    error             // why this user cannot create the table

	Unindexed bool // the table exists, and has no index on expires
	IndexErr  error

	Migrations MigrationTools

	Replicas, Sources       int // connected replicas, and servers that this one replicates from
	ReplicasErr, SourcesErr error
}

// mysqlVariables uses SHOW, which needs no privileges and omits the names that a server lacks.
const mysqlVariables = ` WHERE Variable_name IN ('read_only', 'innodb_read_only', 'innodb_flush_log_at_trx_commit', 'log_bin', 'sync_binlog',
	'binlog_format', 'wsrep_cluster_size', 'group_replication_group_name', 'group_replication_single_primary_mode',
	'Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status', 'Slaves_connected', 'Slaves_running')`

// mysqlUnindexed is false for a missing table, which has no indexes at all.
const mysqlUnindexed = `SELECT COALESCE(SUM(LOWER(column_name) = 'expires' AND seq_in_index = 1) = 0, FALSE)
	FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name = 'redlatch_locks'`

// GatherMySQL gathers the facts. The store should have Options.NoCreate set.
func GatherMySQL(ctx context.Context, db *sql.DB, store *mysqlstore.Store, requirements Requirements) *MySQLFacts {
	m := &MySQLFacts{Facts: Facts{Requirements: requirements}, Variables: map[string]string{}}
	limited, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	for _, kind := range []string{"VARIABLES", "STATUS"} {
		m.Reach = m.readVariables(limited, db, "SHOW GLOBAL "+kind+mysqlVariables)
		if m.Reach != nil {
			if _, classified := store.Inspect(limited, "doctor"); classified != nil {
				m.Reach = classified
			}
			return m
		}
	}
	m.Replicas, m.ReplicasErr = m.count(limited, db, "slaves_connected", "SHOW REPLICAS")
	m.Sources, m.SourcesErr = m.count(limited, db, "slaves_running", "SHOW REPLICA STATUS")
	m.IndexErr = db.QueryRowContext(limited, mysqlUnindexed).Scan(&m.Unindexed)
	m.Migrations.Err = db.QueryRowContext(limited, mysqlMigrationTools).Scan(&m.Migrations.Alembic, &m.Migrations.Prisma)
	m.Create = permitted(limited, db, mysqlstore.Schema)
	m.Grants = permitted(limited, db, "SELECT name FROM redlatch_locks", "INSERT INTO redlatch_locks VALUES ('', 0, 0, '')",
		"UPDATE redlatch_locks SET version = 0", "DELETE FROM redlatch_locks")
	watched, stop := context.WithTimeout(ctx, gatherTimeout+requirements.Watch)
	defer stop()
	m.Facts.Clock, m.Facts.ClockErr = readClock(watched, requirements.Watch, func(ctx context.Context) (time.Time, error) {
		var now int64
		err := db.QueryRowContext(ctx, "SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))").Scan(&now)
		return time.UnixMicro(now), err
	})
	trying, done := context.WithTimeout(ctx, gatherTimeout)
	defer done()
	m.Trial = try(trying, store)
	return m
}

func (m *MySQLFacts) readVariables(ctx context.Context, db *sql.DB, statement string) error {
	rows, err := db.QueryContext(ctx, statement)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var name, value sql.NullString
		if err := rows.Scan(&name, &value); err != nil {
			return err
		}
		m.Variables[strings.ToLower(name.String)] = value.String
	}
	return rows.Err()
}

// count returns a status variable that only MariaDB has, or else the number of rows of a statement
// that needs a replication privilege.
func (m *MySQLFacts) count(ctx context.Context, db *sql.DB, variable, statement string) (int, error) {
	if value, ok := m.Variables[variable]; ok {
		return strconv.Atoi(value)
	}
	rows, err := db.QueryContext(ctx, statement)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	n := 0
	for rows.Next() {
		n++
	}
	return n, rows.Err()
}

// The server's error numbers.
const (
	mysqlTableDenied = 1142
	mysqlNoTable     = 1146
)

// permitted prepares statements without executing them. The server checks privileges before it looks
// for the table.
func permitted(ctx context.Context, db *sql.DB, statements ...string) error {
	for _, statement := range statements {
		prepared, err := db.PrepareContext(ctx, statement)
		if err == nil {
			defer prepared.Close()
		} else if !errors.Is(err, &mysql.MySQLError{Number: mysqlNoTable}) {
			return err
		}
	}
	return nil
}
