package pgstore

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"database/sql/driver"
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
