package mysqlstore

import (
	"bytes"
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// idlePool returns a pool that is left over from a burst of the application's work.
func idlePool(t *testing.T, addr, database string) *sql.DB {
	t.Helper()
	db := openDB(t, strings.Replace(server.DSN(database), server.Addr(), addr, 1))
	db.SetMaxIdleConns(12)
	for range 12 {
		conn, err := db.Conn(t.Context())
		must(t, err)
		defer conn.Close()
	}
	return db
}

// The read may have had another connection, so the write must check its own.
//
// Hazard: A MySQL write runs with autocommit off, or on a demoted server.
// Safeguard: The statement checks its own session.
func TestWriteChecksItsSession(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	db := openDB(t, dsn)
	db.SetMaxOpenConns(1)
	s := storeOn(t, db, Options{})
	join(t, s, "existing", claim(), lease.Held)
	for _, name := range []string{"existing", "new"} {
		old := load(t, s, name) // replaces the connection of the previous round
		exec(t, db, "SET autocommit = 0")
		swap(t, s, old, false)
	}
	join(t, s, "new", claim(), lease.Held)
	join(t, newStore(t, dsn), "new", claim(), lease.Waiting)
}

// wrappingConnector hides the type of the driver's connections, as tracing libraries do.
type wrappingConnector struct{ sqldriver.Connector }

func (c wrappingConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	return struct{ sqldriver.Conn }{conn}, err
}

func TestOpenTransactionCannotRollBackALock(t *testing.T) {
	t.Parallel()
	dsn := server.DSN(server.NewDatabase())
	pools := map[string]*sql.DB{"plain": openDB(t, dsn)}
	if server.MariaDB() { // MySQL has no @@in_transaction
		connector, err := mysql.MySQLDriver{}.OpenConnector(dsn)
		must(t, err)
		pools["wrapped"] = sql.OpenDB(wrappingConnector{connector})
		defer pools["wrapped"].Close()
	}
	for name, db := range pools {
		db.SetMaxOpenConns(1)
		s := storeOn(t, db, Options{})
		join(t, s, "other/"+name, claim(), lease.Held)

		// A write replaces the connection if the driver shows the transaction, and otherwise has no effect.
		old := load(t, s, "swapped/"+name)
		old.Now = old.Now.Add(long) // a slow machine must not make the insert late
		exec(t, db, "BEGIN")
		swap(t, s, old, name == "plain")

		exec(t, db, "BEGIN")
		join(t, s, name, claim(), lease.Held)
		exec(t, db, "ROLLBACK")
		join(t, newStore(t, dsn), name, claim(), lease.Waiting)
	}
}

func TestDemotedServerIsLeft(t *testing.T) {
	t.Parallel()
	database := server.NewDatabase()
	old := servertest.MySQL(t, servertest.MySQLConfig{})
	old.Query("CREATE DATABASE " + database)
	address := servertest.NewLink(t, old.Addr(), 0)
	db := idlePool(t, address.Addr(), database)
	s, c := storeOn(t, db, Options{}), claim()
	join(t, s, "report", c, lease.Held)
	join(t, newStore(t, server.DSN(database)), "report", c, lease.Held) // as if replicated
	before := load(t, s, "report")

	// The user is an administrator, whom read_only does not stop.
	old.Query("SET GLOBAL read_only = 1")
	swap(t, s, before, false)
	onReplica := newStore(t, old.DSN(database))
	refused(t, tryJoin(t, onReplica), driver.Unavailable, "read_only")
	_, err := onReplica.Inspect(t.Context(), "report")
	refused(t, err, driver.Unavailable, "read_only")

	address.Switch(server.Addr())
	release(t, s, "report", c)
}

// resettingConn is reset during the next write to the table while armed is set. If delivers is set,
// the server applies that write, and only its response is lost.
type resettingConn struct {
	net.Conn

	armed    *atomic.Bool
	delivers bool
}

func (c resettingConn) Write(p []byte) (int, error) {
	isWrite := bytes.Contains(p, []byte("INSERT INTO")) || bytes.Contains(p, []byte("UPDATE "))
	if !isWrite || !c.armed.Swap(false) {
		return c.Conn.Write(p)
	}
	if c.delivers {
		if _, err := c.Conn.Write(p); err != nil {
			return 0, err
		}
		if _, err := c.Conn.Read(make([]byte, 1)); err != nil {
			return 0, err
		}
	}
	return len(p), c.Conn.Close()
}

func TestWriteThatMeetsAResetIsRepeated(t *testing.T) {
	t.Parallel()
	for _, delivers := range []bool{false, true} {
		var armed atomic.Bool
		config, err := mysql.ParseDSN(server.DSN(server.NewDatabase()))
		must(t, err)
		config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return resettingConn{Conn: conn, armed: &armed, delivers: delivers}, err
		}
		connector, err := mysql.NewConnector(config)
		must(t, err)
		db := sql.OpenDB(connector)
		t.Cleanup(func() { db.Close() })
		s := storeOn(t, db, Options{})
		join(t, s, "creates the table", claim(), lease.Held)

		for _, statement := range []string{"INSERT", "UPDATE"} {
			c := claim()
			c.NoWait = true
			armed.Store(true)
			join(t, s, "report", c, lease.Held)
			if q, err := s.Inspect(t.Context(), "report"); err != nil || len(q.Claims) != 1 || armed.Load() {
				t.Errorf("after a reset during %s: Inspect = %+v, %v; want one claim", statement, q.Claims, err)
			}
			release(t, s, "report", c)
		}
	}
}

func TestHungConnectionsAreReplaced(t *testing.T) {
	t.Parallel()
	host := servertest.NewLink(t, server.Addr(), 0)
	address := servertest.NewLink(t, host.Addr(), 0)
	db := idlePool(t, address.Addr(), server.NewDatabase())
	s, c := storeOn(t, db, Options{}), claim()
	join(t, s, "report", c, lease.Held)
	address.Switch(server.Addr())
	host.Block()

	// One timeout is enough, unless the machine stalls. Without pings, each connection takes one.
	for timeouts := 0; db.Stats().OpenConnections > 0; {
		open := db.Stats().OpenConnections
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		_, err := s.Leave(ctx, "report", c.ID, 0, lease.Seal{})
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || !driver.Outage(err) {
			t.Fatalf("Leave on a hung connection: got %v, want a timeout", err)
		}
		servertest.Eventually(t, servertest.Patience, "the pings to end", func() bool { return !s.backend.pruning.Load() })
		if db.Stats().OpenConnections < open {
			timeouts++
		}
		if timeouts == 10 {
			t.Fatalf("%d connections still hang", db.Stats().OpenConnections)
		}
	}
	release(t, s, "report", c)
}

// Some hosted replicas set innodb_read_only instead of read_only.
func TestReadOnlyStorageIsRefused(t *testing.T) {
	t.Parallel()
	replica := servertest.MySQL(t, servertest.MySQLConfig{Args: []string{"--innodb-read-only=1"}})
	_, err := newStore(t, replica.DSN("mysql")).Inspect(t.Context(), "report")
	refused(t, err, driver.Unavailable, "read_only")
}
