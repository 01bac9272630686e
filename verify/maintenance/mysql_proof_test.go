//go:build unix && proof

package maintenance

import (
	"database/sql"
	"testing"

	_ "github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func mysqlURL(addr string) string { return "mysql://root@" + addr + "/test" }

// queryThrough returns the one value that a query selects.
func queryThrough(t *testing.T, addr, query string) (value string) {
	db, err := sql.Open("mysql", "root@tcp("+addr+")/test")
	must(t, err)
	defer db.Close()
	must(t, db.QueryRowContext(t.Context(), query).Scan(&value))
	return value
}

func restartMySQL(t *testing.T, w *workload, s *servertest.MySQLServer) {
	s.Query("CREATE TABLE marker ENGINE = MEMORY AS SELECT 1 AS n") // a restart empties it
	s.Kill()
	w.probeFor(databaseDowntime)
	s.Restart()
	if s.Query("SELECT n FROM marker") != "" {
		t.Fatal("the server did not restart")
	}
}

func mysqlRestart(t *testing.T, w *workload) {
	s := servertest.MySQL(t, servertest.MySQLConfig{})
	w.start(s.URL())
	restartMySQL(t, w, s)
}

func mysqlRestartBehindProxy(t *testing.T, w *workload) {
	s := servertest.MySQL(t, servertest.MySQLConfig{})
	w.directURL = s.URL()
	w.start(mysqlURL(servertest.NewLink(t, s.Addr(), 0).Addr()))
	restartMySQL(t, w, s)
}

// A cached read contains an old time of the server. A lease that is dated from it expires early.
func mysqlCachedQueries(t *testing.T, w *workload) {
	const name, clock = "cached", "SELECT NOW(6)"
	s := servertest.MySQL(t, servertest.MySQLConfig{})
	proxy := newMySQLProxy(t, s.Addr(), s.Addr())
	w.directURL = s.URL()
	w.start(mysqlURL(proxy.addr))
	proxy.caches.Store(true)
	before := queryThrough(t, proxy.addr, clock)
	w.redlatch("a read of a free lock", w.url, "who", name).wantExit(0, 1)
	w.probeFor(defaultTTL * 2 / 3)
	w.addHolder(w.url, name)
	w.addWaiter(name)
	if queryThrough(t, proxy.addr, clock) != before {
		t.Fatal("the proxy did not cache the time")
	}
}

// The replica is a read-only server that has the lock table, but none of the workload's rows.
func mysqlStaleReads(t *testing.T, w *workload) {
	primary, replica := servertest.MySQL(t, servertest.MySQLConfig{}), servertest.MySQL(t, servertest.MySQLConfig{})
	w.startJob("the job that creates the table", replica.URL(), "first", shortScript, "run").wantExit(0)
	replica.Query("SET GLOBAL read_only = ON")
	proxy := newMySQLProxy(t, primary.Addr(), replica.Addr())
	w.directURL = primary.URL()
	w.start(mysqlURL(proxy.addr))
	proxy.readsFromReplica.Store(true)
	if queryThrough(t, proxy.addr, "SELECT @@read_only") != "1" {
		t.Fatal("the proxy did not read from the replica")
	}
	w.probeFor(shortOutage)
	proxy.readsFromReplica.Store(false)
}
