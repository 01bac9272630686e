package pgstore

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// otherDriver wraps pgx connections so that the Store does not recognize them.
type otherDriver struct{ driver.Connector }

type otherConn struct{ *stdlib.Conn }

func (d otherDriver) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := d.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return otherConn{c.(*stdlib.Conn)}, nil
}

// A gatedConnector blocks each login until the test lets it proceed.
type gatedConnector struct {
	driver.Connector

	logins  chan context.Context // receives the context of each login, and has room for all
	proceed chan struct{}
}

func (c gatedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	c.logins <- ctx
	select {
	case <-c.proceed:
		return c.Connector.Connect(ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pgxpool continues a login by itself, but database/sql does not.
func TestLoginOfDatabaseSQLOutlastsItsCaller(t *testing.T) {
	t.Parallel()
	config, err := pgx.ParseConfig(newSchema(t))
	if err != nil {
		t.Fatal(err)
	}
	connector := gatedConnector{Connector: stdlib.GetConnector(*config), logins: make(chan context.Context, 64), proceed: make(chan struct{})}
	db := sql.OpenDB(connector)
	defer db.Close()
	s, err := NewSQL(db, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	ctx, giveUp := context.WithCancel(withoutGrace(t.Context()))
	queried := make(chan error, 1)
	go func() { queried <- s.db.query(ctx, func(scan) error { return nil }, "SELECT 1") }()
	login := <-connector.logins
	giveUp()
	if login.Err() != nil {
		t.Fatal("the end of the query interrupted its login")
	}
	if err := <-queried; !errors.Is(err, context.Canceled) {
		t.Errorf("the query returned %v, want the cancellation", err)
	}
	close(connector.proceed)
	join(t, s, t.Name(), claim(long), lease.Held)
}

// Clients of database/sql and pgx share their locks. With the pgx driver, renewals succeed while
// the application's only connection is in use.
func TestLocksThroughDatabaseSQL(t *testing.T) {
	t.Parallel()
	config, err := pgx.ParseConfig(postgres.URL())
	if err != nil {
		t.Fatal(err)
	}
	for name, connector := range map[string]driver.Connector{
		"pgx":            stdlib.GetConnector(*config),
		"another driver": otherDriver{stdlib.GetConnector(*config)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			native := name == "pgx"
			db := sql.OpenDB(connector)
			defer db.Close()
			s, err := NewSQL(db, Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if native {
				awaitListening(t, s)
			} else if s.Listening(t.Context()) == nil {
				t.Error("Listening succeeded with a driver that cannot listen")
			}
			others, mine, next := newStore(t, postgres.URL(), Options{}), claim(long), claim(long)
			h := testHold{t.Name(), mine, join(t, s, t.Name(), mine, lease.Held)}
			st := join(t, others, h.name, next, lease.Waiting)
			if native {
				db.SetMaxOpenConns(1)
				used, err := db.Conn(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				renew(t, s, h)
				if err := used.Close(); err != nil {
					t.Fatal(err)
				}
			}
			renew(t, s, h)
			leave(t, s, h.name, mine, lease.Held)
			awaitGrant(t, others, h.name, next, st)

			third := claim(long)
			st = join(t, s, h.name, third, lease.Waiting)
			leave(t, others, h.name, next, lease.Held)
			awaitGrant(t, s, h.name, third, st)
		})
	}
}

// Behind a transaction pooler, another process has already prepared the Store's statements.
func TestPreparedStatementConflictWithDatabaseSQL(t *testing.T) {
	t.Parallel()
	config, err := pgx.ParseConfig(newSchema(t))
	if err != nil {
		t.Fatal(err)
	}
	connector := stdlib.GetConnector(*config, stdlib.OptionAfterConnect(func(ctx context.Context, c *pgx.Conn) error {
		sum := sha256.Sum256([]byte(locateSQL))
		_, err := c.PgConn().Prepare(ctx, fmt.Sprintf("stmtcache_%x", sum[:24]), locateSQL, nil)
		return err
	}))
	joinThrough := func(c driver.Connector) error {
		db := sql.OpenDB(c)
		defer db.Close()
		s, err := NewSQL(db, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
		defer cancel()
		_, err = s.Join(ctx, "n", claim(long))
		return err
	}
	if err := joinThrough(connector); err != nil {
		t.Errorf("pgx: %v", err)
	}
	if err := joinThrough(otherDriver{connector}); !notPrepared(err) || !strings.Contains(err.Error(), "disable prepared statements") {
		t.Errorf("another driver: %v, want the conflict and its remedy", err)
	}
}

// lossyDriver reports a lost response as driver.ErrBadConn, as lib/pq does.
type lossyDriver struct {
	driver.Connector

	lose chan func() // makes the next release lose its response, and is called after the release has run
}

type lossyDriverConn struct {
	*stdlib.Conn

	lose chan func()
}

func (d lossyDriver) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := d.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return lossyDriverConn{c.(*stdlib.Conn), d.lose}, nil
}

func (c lossyDriverConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.Conn.QueryContext(ctx, query, args)
	if err != nil || !strings.Contains(query, "alone = $2") {
		return rows, err
	}
	select {
	case meanwhile := <-c.lose:
		_ = rows.Close()
		meanwhile()
		return nil, driver.ErrBadConn
	default:
		return rows, nil
	}
}

// A Locker takes another holder in the response to its release as proof of a loss.
func TestRepeatedReleaseWithAnotherDriverDoesNotReportTheSuccessor(t *testing.T) {
	t.Parallel()
	url := newSchema(t)
	config, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	connector := lossyDriver{stdlib.GetConnector(*config), make(chan func(), 1)}
	db := sql.OpenDB(connector)
	defer db.Close()
	s, err := NewSQL(db, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	others, held := newStore(t, url, Options{}), claim(long)
	join(t, s, "n", held, lease.Held)
	connector.lose <- func() { acquire(t, others, "n") }
	st, err := s.Leave(t.Context(), "n", held.ID, 0, lease.Seal{})
	if err != nil || st.State != lease.Gone || st.Holder != nil {
		t.Errorf("Leave = %v with holder %+v, %v; want gone without a holder", st.State, st.Holder, err)
	}
}
