package mysqlstore

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A gatedConnector blocks each login until the test lets it proceed.
type gatedConnector struct {
	sqldriver.Connector

	logins  chan context.Context // receives the context of each login, and has room for all
	proceed chan struct{}
}

func (c gatedConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	c.logins <- ctx
	select {
	case <-c.proceed:
		return c.Connector.Connect(ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestLoginOutlastsAJoinThatGivesUp(t *testing.T) {
	t.Parallel()
	inner, err := mysql.MySQLDriver{}.OpenConnector(server.DSN(server.NewDatabase()))
	must(t, err)
	connector := gatedConnector{Connector: inner, logins: make(chan context.Context, 64), proceed: make(chan struct{})}
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	s := storeOn(t, db, Options{})

	ctx, giveUp := context.WithCancel(t.Context())
	joined := make(chan error, 1)
	go func() {
		_, err := s.Join(ctx, "report", claim())
		joined <- err
	}()
	login := <-connector.logins
	giveUp()
	if login.Err() != nil {
		t.Fatal("the end of the join interrupted its login")
	}
	if err := <-joined; !errors.Is(err, context.Canceled) {
		t.Errorf("Join = %v, want the cancellation", err)
	}
	close(connector.proceed)
	join(t, s, "report", claim(), lease.Held)
}

const distantRoundTrip = 130 * time.Millisecond

// A distantConnector takes three round trips for a login.
type distantConnector struct{ sqldriver.Connector }

func (distantConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	elapsed.Pause(ctx, 3*distantRoundTrip)
	return &distantConn{}, ctx.Err()
}

// A distantConn is closed by the cancellation of a ping, as the driver's is by that of any statement.
type distantConn struct {
	sqldriver.Conn

	isClosed bool
}

func (c *distantConn) Ping(ctx context.Context) error {
	responded := elapsed.Pause(ctx, distantRoundTrip)
	if responded {
		return nil
	}
	c.isClosed = true
	return ctx.Err()
}

func (c *distantConn) IsValid() bool { return !c.isClosed }
func (*distantConn) Close() error    { return nil }

// A call has time for a login or for its two statements, but not for both.
func TestCallsSucceedAfterALoginUsedUpTheirTime(t *testing.T) {
	const (
		calls       = 20
		maxFailures = 2
		wait        = 550 * time.Millisecond
	)
	for _, pause := range []time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			db := sql.OpenDB(distantConnector{})
			t.Cleanup(func() { db.Close() })
			b := storeOn(t, db, Options{}).backend
			failures := 0
			for range calls {
				ctx, cancel := context.WithTimeout(t.Context(), wait)
				statement := func(conn *sql.Conn) error { return conn.PingContext(ctx) }
				if errors.Join(b.withConn(ctx, statement), b.withConn(ctx, statement)) != nil {
					failures++
				}
				cancel()
				time.Sleep(pause)
			}
			if failures > maxFailures {
				t.Errorf("with pauses of %v, %d of %d calls failed", pause, failures, calls)
			}
		})
	}
}
