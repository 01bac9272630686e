package pgstore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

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
