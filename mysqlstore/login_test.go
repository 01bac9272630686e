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

	logins  chan context.Context // receives the context of each login
	proceed chan struct{}
}

func (c gatedConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	c.logins <- ctx
	<-c.proceed
	return c.Connector.Connect(context.WithoutCancel(ctx)) // a slow machine must not fail the login
}

func TestLoginOutlastsAJoinThatGivesUp(t *testing.T) {
	t.Parallel()
	inner, err := mysql.MySQLDriver{}.OpenConnector(server.DSN(server.NewDatabase()))
	must(t, err)
	connector := gatedConnector{Connector: inner, logins: make(chan context.Context, 8), proceed: make(chan struct{})}
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	s := storeOn(t, db, Options{})

	ctx, giveUp := context.WithCancel(t.Context())
	joined := make(chan error)
	go func() {
		_, err := s.Join(ctx, "report", claim())
		joined <- err
	}()
	login := <-connector.logins
	giveUp()
	interrupted := login.Err() != nil
	close(connector.proceed)
	if err := <-joined; !errors.Is(err, context.Canceled) {
		t.Errorf("Join = %v, want the cancellation", err)
	}
	if interrupted {
		t.Error("the end of the join interrupted its login")
	}
	join(t, s, "report", claim(), lease.Held)
}
