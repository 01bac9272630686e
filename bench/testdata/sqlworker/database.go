package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/mysqlstore"
	"github.com/redlatch/redlatch/pgstore"
)

// A database is a connection pool.
type database interface {
	store() driver.Store

	// createTable creates the hand-written table and returns its statements.
	createTable() (insert, remove statement)
}

// A statement reports whether it has changed the row of name.
type statement func(ctx context.Context, name, token string) (bool, error)

// handWritten returns a minimal lock with a lease. It has no fence, queue or renewal.
func handWritten(db database) lockFunc {
	const poll = 10 * time.Millisecond
	insert, remove := db.createTable()
	return func(ctx context.Context, name string) (func() error, error) {
		token := rand.Text()
		unlock := func() error {
			removed, err := remove(context.Background(), name, token)
			if err == nil && !removed {
				return errors.New("the lock was lost")
			}
			return err
		}
		for {
			inserted, err := insert(ctx, name, token)
			if inserted || err != nil {
				return unlock, err
			}
			time.Sleep(poll)
		}
	}
}

func connect(address string, size int) database {
	u := must(url.Parse(address))
	if u.Scheme == "postgres" {
		config := must(pgxpool.ParseConfig(address))
		config.MaxConns, config.ConnConfig.DialFunc = int32(size), dial
		return postgresDB{must(pgxpool.NewWithConfig(context.Background(), config))}
	}
	config := mysql.NewConfig()
	config.User, config.Addr, config.DBName, config.DialFunc = u.User.Username(), u.Host, strings.TrimPrefix(u.Path, "/"), dial
	db := sql.OpenDB(must(mysql.NewConnector(config)))
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)
	return mysqlDB{db}
}

type postgresDB struct{ *pgxpool.Pool }

func (db postgresDB) store() driver.Store { return must(pgstore.New(db.Pool, pgstore.Options{})) }

func (db postgresDB) createTable() (insert, remove statement) {
	must(db.Exec(context.Background(), "CREATE TABLE IF NOT EXISTS bare (name text PRIMARY KEY, token text, until timestamptz)"))
	prepare := func(text string) statement {
		return func(ctx context.Context, name, token string) (bool, error) {
			tag, err := db.Exec(ctx, text, name, token)
			return tag.RowsAffected() == 1, err
		}
	}
	return prepare(`INSERT INTO bare VALUES ($1, $2, clock_timestamp() + interval '30 s') ON CONFLICT (name)
		DO UPDATE SET token = excluded.token, until = excluded.until WHERE bare.until < clock_timestamp()`),
		prepare("DELETE FROM bare WHERE name = $1 AND token = $2")
}

type mysqlDB struct{ *sql.DB }

func (db mysqlDB) store() driver.Store { return must(mysqlstore.New(db.DB, mysqlstore.Options{})) }

func (db mysqlDB) createTable() (insert, remove statement) {
	must(db.Exec("CREATE TABLE IF NOT EXISTS bare (name VARBINARY(200) PRIMARY KEY, token VARBINARY(32), expires DATETIME(6))"))
	deadlock := &mysql.MySQLError{Number: 1213}
	prepare := func(text string) statement {
		prepared := must(db.Prepare(text))
		return func(ctx context.Context, name, token string) (bool, error) {
			result, err := prepared.ExecContext(ctx, name, token)
			for errors.Is(err, deadlock) {
				result, err = prepared.ExecContext(ctx, name, token)
			}
			return err == nil && must(result.RowsAffected()) == 1, err
		}
	}
	return prepare("INSERT IGNORE INTO bare VALUES (?, ?, UTC_TIMESTAMP(6) + INTERVAL 30 SECOND)"),
		prepare("DELETE FROM bare WHERE name = ? AND token = ?")
}

// requests counts what all connections have sent, including pings and prepares.
var requests atomic.Int64

type countingConn struct{ *net.TCPConn }

func (c countingConn) Write(request []byte) (int, error) {
	requests.Add(1)
	return c.TCPConn.Write(request)
}

func dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return countingConn{conn.(*net.TCPConn)}, nil
}
