//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A sqlServer commits durably to a disk.
type sqlServer struct {
	addr  string
	query func(string) string
	url   func(addr, schema string) string
}

type sqlStarter func(testing.TB) sqlServer

func startPostgres(t testing.TB) sqlServer { return postgresServer(servertest.DurablePostgres(t)) }

// startPgBouncer starts PostgreSQL behind pgbouncer in transaction mode. Its URLs have no search path,
// which pgbouncer would reject.
func startPgBouncer(t testing.TB) sqlServer {
	db := servertest.DurablePostgres(t)
	pooler, err := url.Parse(db.BouncerWith(t, "pool_mode = transaction\ndefault_pool_size = 20"))
	if err != nil {
		t.Fatal(err)
	}
	return sqlServer{addr: pooler.Host, query: db.Query, url: func(addr, _ string) string {
		return strings.Replace(db.URL(), db.Addr(), addr, 1)
	}}
}

// startSynchronousPostgres starts PostgreSQL with a synchronous standby on the same host.
func startSynchronousPostgres(t testing.TB) sqlServer {
	db := servertest.DurablePostgres(t)
	db.Replica()
	db.Query("ALTER SYSTEM SET synchronous_standby_names = '*'")
	db.Query("SELECT pg_reload_conf()")
	servertest.Eventually(t, servertest.Patience, "commits to wait for the standby", func() bool {
		return db.Query("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"
	})
	return postgresServer(db)
}

func postgresServer(db *servertest.PostgresServer) sqlServer {
	return sqlServer{addr: db.Addr(), query: db.Query, url: func(addr, schema string) string {
		return strings.Replace(db.URL(), db.Addr(), addr, 1) + "&search_path=" + schema
	}}
}

func startMySQL(t testing.TB) sqlServer {
	defaultSizes := []string{"--innodb-buffer-pool-size=128M", "--loose-innodb-log-file-size=96M"}
	db := servertest.MySQL(t, servertest.MySQLConfig{OnDisk: true, Args: defaultSizes})
	return sqlServer{addr: db.Addr(), query: db.Query, url: func(addr, schema string) string { return "mysql://root@" + addr + "/" + schema }}
}

// startSQL starts a server for the duration of the scenario, behind a proxy if roundTrip is not 0.
func (s server) startSQL(start sqlStarter, roundTrip time.Duration) sqlServer {
	t, end := servertest.Alone()
	s.atEnd(end)
	db := start(t)
	if roundTrip > 0 {
		db.addr = servertest.NewLink(t, db.addr, roundTrip/2).Addr()
	}
	return db
}

// newSchema creates a schema and returns its URL. Each client has its own, so that none deletes the
// rows of another.
func (db sqlServer) newSchema(name string) string {
	db.query("CREATE SCHEMA " + name)
	return db.url(db.addr, name)
}

// A sqlLoad configures testdata/sqlworker. By default, each lock has a new name.
type sqlLoad struct {
	Address     string
	HandWritten bool // use INSERT and DELETE instead of redlatch

	Clients          int
	Goroutines, Pool int  // of each client
	Names            int  // if not 0, each lock has one of this many names
	Reuse            bool // each goroutine keeps its name
	Hold             time.Duration
}

// A sqlRound is the result of one round of a sqlLoad.
type sqlRound struct {
	Locks, Requests int
	Failed          int // goroutines
	Took            time.Duration
	Waits           []time.Duration
}

func (r sqlRound) figures() figures {
	f := figures{failed: float64(r.Failed)}
	if n := float64(r.Locks); n > 0 {
		f[rate], f[roundTrips] = n/r.Took.Seconds(), float64(r.Requests)/n
		f[waitP50], f[waitP99] = percentile(r.Waits, 0.5), percentile(r.Waits, 0.99)
	}
	return f
}

// buildSQLWorkers returns the worker program of each client. It needs the Git history.
var buildSQLWorkers = sync.OnceValues(func() (map[string]string, error) {
	const source = "bench/testdata/sqlworker"
	if err := createCommandDir(); err != nil {
		return nil, err
	}
	current, checkout := filepath.Join(commandDir, "sqlworker"), filepath.Join(commandDir, "sqlworker-release")
	if out, err := exec.Command("go", "build", "-o", current, "github.com/redlatch/redlatch/"+source).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("building %s: %w: %s", source, err, out)
	}
	err := buildInRelease(checkout, `cp -R "$root/`+source+`" bench/worker && go build -trimpath -o worker ./bench/worker`)
	return map[string]string{ours: current, bareSQL: current, lastRelease: filepath.Join(checkout, "worker")}, err
})

// start runs the load for the duration of the scenario.
func (l sqlLoad) start(s server, client, address string) (roundFunc, error) {
	programs, err := buildSQLWorkers()
	if err != nil {
		return nil, err
	}
	l.Address, l.HandWritten = address, client == bareSQL
	argument, err := json.Marshal(l)
	if err != nil {
		return nil, err
	}
	c, err := startWorker(exec.Command(programs[client], string(argument)))
	if err != nil {
		return nil, err
	}
	s.atEnd(c.end)
	return func(d time.Duration) (figures, error) {
		rounds, err := runRound[sqlRound]([]*child{c}, d)
		if err != nil {
			return nil, err
		}
		return rounds[0].figures(), nil
	}, nil
}

// inSQL compares redlatch with lastRelease and a hand-written table.
func inSQL(start sqlStarter, roundTrip time.Duration, l sqlLoad) scenario {
	return scenario{columns: []metric{rate, roundTrips, waitP50, waitP99, failed}, base: bareSQL, open: func(s server) (all []contender, err error) {
		db := s.startSQL(start, roundTrip)
		for i, client := range []string{ours, lastRelease, bareSQL} {
			round, err := l.start(s, client, db.newSchema(fmt.Sprint("client", i)))
			if err != nil {
				return nil, err
			}
			all = append(all, contender{client, round})
		}
		return all, nil
	}}
}
