package mysqlstore

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"testing"

	"github.com/go-sql-driver/mysql"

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
