package pgstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/redlatch/redlatch/lease"
)

func storeOnDB(t *testing.T, db *sql.DB) *Store {
	t.Helper()
	t.Cleanup(func() { db.Close() })
	s, err := NewSQL(db, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func newPool2(t *testing.T, address string) *pgxpool.Pool {
	t.Helper()
	pool, err := pgxpool.New2(t.Context(), address, pgxpool.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

func TestPoolFromNew2IsRejected(t *testing.T) {
	t.Parallel()
	for name, o := range connectionModes {
		if _, err := New(newPool2(t, postgres.URL()), o); err == nil || !strings.Contains(err.Error(), "pgxpool.NewWithConfig") {
			t.Errorf("%s: New returned %v, want the remedy", name, err)
		}
	}
}

func TestDBFromConnect2DoesAllTheWork(t *testing.T) {
	t.Parallel()
	address := newDatabase(t) // Connect2 rejects search_path
	for name, db := range map[string]*sql.DB{
		"OpenDB2":        stdlib.OpenDB2(address, stdlib.Options2{}),
		"OpenDBFromPool": stdlib.OpenDBFromPool(newPool2(t, address)),
	} {
		s := storeOnDB(t, db)
		h := acquire(t, s, name)
		renew(t, s, h)
		if err := s.Listening(t.Context()); !errors.Is(err, errCannotListen) {
			t.Errorf("%s: Listening returned %v", name, err)
		}
		leave(t, s, name, h.claim, lease.Held)
	}
}

// A pqConnector has the behaviors in which lib/pq differs from pgx.
type pqConnector struct {
	driver.Connector

	resetsNext atomic.Bool // the next statement meets a reset
}

func newPQConnector(t *testing.T, address string) *pqConnector {
	t.Helper()
	config, err := pgx.ParseConfig(address)
	if err != nil {
		t.Fatal(err)
	}
	return &pqConnector{Connector: stdlib.GetConnector(*config)}
}

func (d *pqConnector) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := d.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return pqConn{Conn: c.(*stdlib.Conn), connector: d}, nil
}

type pqConn struct {
	*stdlib.Conn

	connector *pqConnector
}

func (c pqConn) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.BeginTx(ctx, o)
	if err != nil {
		return nil, err
	}
	_, err = c.ExecContext(ctx, "SET TRANSACTION READ WRITE", nil)
	return tx, err
}

func (c pqConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if c.connector.resetsNext.Swap(false) {
		_ = c.Close()
		return nil, &net.OpError{Op: "read", Net: "tcp", Err: errors.New("connection reset by peer")}
	}
	return c.Conn.QueryContext(ctx, query, args)
}

func TestRenewalInATransactionFailsOnAReadOnlyPrimary(t *testing.T) {
	t.Parallel()
	db := sql.OpenDB(newPQConnector(t, newSchema(t)))
	db.SetMaxOpenConns(1)
	s := storeOnDB(t, db)
	h := acquire(t, s, "n")
	table, err := s.findTable(t.Context(), lookUpOnly)
	if err != nil {
		t.Fatal(err)
	}
	renewWithRowLocked := func() error {
		s.lockOnRenewal.at(h.name).Store(true)
		renewal := func(r *record) (lease.Standing, error) { return r.queue.Standing(h.claim.ID, r.now()), nil }
		_, err := s.update(t.Context(), target{db: s.conns.Load().renew, table: table, name: h.name}, shortcut{}, []operation{renewal})
		return err
	}
	if err := renewWithRowLocked(); err != nil {
		t.Fatal(err)
	}

	if _, err := db.ExecContext(t.Context(), "SET default_transaction_read_only = on"); err != nil {
		t.Fatal(err)
	}
	s.noPrimary.Store(true) // a new connection would lack that setting
	if err := renewWithRowLocked(); state(err) != readOnly {
		t.Errorf("the renewal returned %v, want SQLSTATE %s", err, readOnly)
	}
}

func TestAnotherDriversResetIsRetried(t *testing.T) {
	t.Parallel()
	connector := newPQConnector(t, newSchema(t))
	s := storeOnDB(t, sql.OpenDB(connector))
	acquire(t, s, "first")
	connector.resetsNext.Store(true)
	acquire(t, s, "second")
}

// A deafConn ignores the context of a ping, as lib/pq does while its server is silent.
type deafConn struct {
	driver.Conn
	driver.Connector

	response <-chan struct{}
}

func (c deafConn) Connect(context.Context) (driver.Conn, error) { return c, nil }
func (c deafConn) Close() error                                 { return nil }

func (c deafConn) Ping(context.Context) error {
	<-c.response
	return nil
}

func TestPingThatIgnoresItsTimeoutDoesNotPreventLaterPruning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := sql.OpenDB(deafConn{response: t.Context().Done()})
		s := storeOnDB(t, db)
		idle, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_ = idle.Close()

		expired, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		s.pruneOnTimeout(expired)
		synctest.Sleep(lease.SwitchTimeout)
		if s.pruner.running.Load() {
			t.Error("the pruner still waits for the ping")
		}
	})
}
