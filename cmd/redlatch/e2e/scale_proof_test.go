//go:build linux && proof

package e2e

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
)

var manyRecords = flag.Int("records", 1_000_000, "the number of completed records in the proofs of scale")

const (
	fewRecords = 1000
	dedupTime  = 24 * time.Hour
)

// writeRecords completes the events with the numbers in [from, to). Half of the names have an "@",
// and a tenth are runs instead of marks.
func writeRecords(t *testing.T, locks *redlatch.Locker, from, to int) {
	t.Helper()
	const callers, onceEvery = 256, 10
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := from + caller; i < to; i += callers {
				name := fmt.Sprintf("events/%08d", i)
				if i/onceEvery%2 == 0 {
					name += "@shop"
				}
				var err error
				if i%onceEvery == 0 {
					_, err = once.Do(t.Context(), locks, name, once.Every(dedupTime), once.Options{}, func(context.Context, *redlatch.Held) (string, error) { return "", nil })
				} else {
					_, err = once.Mark(t.Context(), locks, name, once.Every(dedupTime))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// A meter forwards connections, and counts the requests and the bytes of the responses.
type meter struct {
	addr            string
	requests, bytes atomic.Int64
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func startMeter(t *testing.T, target string) *meter {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	m := &meter{addr: listener.Addr().String()}
	forward := func(to, from net.Conn, count func(n int)) {
		defer to.Close()
		_, _ = io.Copy(writerFunc(func(p []byte) (int, error) { count(len(p)); return to.Write(p) }), from)
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			go forward(server, client, func(int) { m.requests.Add(1) })
			go forward(client, server, func(n int) { m.bytes.Add(int64(n)) })
		}
	}()
	return m
}

// A crowdedStore is a server that can be filled with completed records.
type crowdedStore struct {
	url, addr string
	fill      func(n int)    // raises the number of records from fewRecords to n
	reads     func() int     // how many rows or blocks the server has read for clients that have exited
	maxReads  int            // how many more a call may need beside many records
	calls     map[string]int // further calls whose cost is constant on this store, with their exit codes
}

func number(t *testing.T, text string) int {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func crowdedRedis(t *testing.T) crowdedStore {
	server := servertest.Redis(t, servertest.RedisConfig{})
	return crowdedStore{
		url: server.URL(), addr: server.Addr(), calls: map[string]int{"ls --state held": 0, "wait --timeout 0s --all": codeHeld},
		fill: func(n int) {
			writeRecords(t, lockerOfAnn(t, server.URL()), fewRecords, n)
			servertest.Eventually(t, servertest.Patience, "the records to be listed", func() bool {
				listed, _ := server.Do("ZCARD", "lock:{\x04names}s")
				return listed.(int64) >= int64(n)
			})
		},
		reads: func() int {
			_, _ = server.Do("DEL", "lock:{\x04names}") // as if the earlier commands had exited a minute ago
			return 0                                    // the requests show the reads, because each has a limited page
		},
	}
}

func crowdedPostgres(t *testing.T) crowdedStore {
	server := servertest.Postgres(t)
	server.Query("ALTER SYSTEM SET autovacuum = off")
	server.Query("SELECT pg_reload_conf()")
	return crowdedStore{
		url: server.URL(), addr: server.Addr(),
		maxReads: 1200, // blocks; a sweep reads 1,024
		fill: func(n int) {
			server.Query(fmt.Sprintf(`INSERT INTO redlatch_locks SELECT 'copy' || i || name, at, last, until, alone, queue
				FROM generate_series(2, %d) AS i, redlatch_locks WHERE name LIKE 'events/%%'`, n/fewRecords))
			server.Query("VACUUM ANALYZE redlatch_locks")
		},
		reads: func() int {
			servertest.Eventually(t, servertest.Patience, "the clients to exit", func() bool {
				return number(t, server.Query("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'")) == 1
			})
			return number(t, server.Query("SELECT sum(heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit) FROM pg_statio_user_tables"))
		},
	}
}

func crowdedMySQL(t *testing.T) crowdedStore {
	server := servertest.MySQL(t, servertest.MySQLConfig{})
	return crowdedStore{
		url: server.URL(), addr: server.Addr(), maxReads: 100,
		fill: func(n int) {
			server.Query(fmt.Sprintf(`INSERT INTO test.redlatch_locks
				WITH RECURSIVE copies (i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM copies WHERE i < %d)
				SELECT CONCAT('copy', i, name), version, expires, queue FROM copies, test.redlatch_locks WHERE name LIKE 'events/%%'`, n/fewRecords))
		},
		reads: func() int {
			schema := "performance_schema"
			if server.MariaDB() {
				schema = "information_schema"
			}
			return number(t, server.Query("SELECT ROUND(SUM(variable_value)) FROM "+schema+".global_status WHERE variable_name LIKE 'Handler_read%'"))
		},
	}
}

type callCost struct{ requests, bytes, reads int }

// costs runs each call through a meter. The job report is running, and the job backup is not.
func (s crowdedStore) costs(t *testing.T, round string) map[string]callCost {
	t.Helper()
	m := startMeter(t, s.addr)
	url := strings.Replace(s.url, s.addr, m.addr, 1)
	codes := map[string]int{
		"who report": 0, "is-held report": 0, "is-held backup": 1, "wait --timeout 0s report": codeHeld, "wait --timeout 0s backup": 0,
		"break --dry-run report": 0, "history backup": 0, "history": 0, "run backup -- true": 0, "once --every 1h ROUND -- true": 0,
	}
	maps.Copy(codes, s.calls)
	costs := make(map[string]callCost)
	for call, code := range codes {
		before := s.reads()
		m.requests.Store(0)
		m.bytes.Store(0)
		start(t, url, strings.Fields(strings.Replace(call, "ROUND", round, 1))...).want(code)
		costs[call] = callCost{requests: int(m.requests.Load()), bytes: int(m.bytes.Load()), reads: s.reads() - before}
	}
	return costs
}

func TestCallsCostTheSameBesideManyRecords(t *testing.T) {
	for name, open := range map[string]func(*testing.T) crowdedStore{"redis": crowdedRedis, "postgres": crowdedPostgres, "mysql": crowdedMySQL} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			t.Run("setup", func(t *testing.T) { writeRecords(t, lockerOfAnn(t, s.url), 0, fewRecords) }) // closes its client
			acquired(t, s.url, "--ttl", "1h", "report@2026-11-30")
			start(t, s.url, "run", "--history", "backup", "--", "true").want(0)
			few := s.costs(t, "few")
			s.fill(*manyRecords)
			const (
				maxRequests = 16       // more than beside few records; a sweep has 8 statements
				maxBytes    = 16 << 10 // Redis returns the names that share a band with the job
			)
			for call, many := range s.costs(t, "many") {
				few := few[call]
				report := t.Logf
				if many.requests > few.requests+maxRequests || many.bytes > few.bytes+maxBytes || many.reads > few.reads+s.maxReads {
					report = t.Errorf
				}
				report("%s: %+v beside %d records, and %+v beside %d", call, few, fewRecords, many, *manyRecords)
			}
		})
	}
}

// checkLevelMemory makes n marks, and compares the memory after the first tenth with that at the end.
func checkLevelMemory(t *testing.T, n, slack int, mark func(from, to int), memory func() int) {
	t.Helper()
	mark(0, n/10)
	early := memory()
	mark(n/10, n)
	late, report := memory(), t.Logf
	if late > early+slack {
		report = t.Errorf
	}
	report("%d kB after %d marks, and %d kB after %d", early>>10, n/10, late>>10, n)
}

func TestMemoryIsLevelWhileMarking(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	inProcess := func(t *testing.T, url string, n int) {
		locks := lockerOfAnn(t, url)
		checkLevelMemory(t, n, 4<<20, func(from, to int) { writeRecords(t, locks, from, to) }, heap)
	}
	t.Run("redis", func(t *testing.T) { inProcess(t, servertest.Redis(t, servertest.RedisConfig{}).URL(), *manyRecords) })
	t.Run("postgres", func(t *testing.T) { inProcess(t, postgresURL(t), *manyRecords/10) })
	t.Run("mysql", func(t *testing.T) { inProcess(t, mysqlURL(t), *manyRecords/10) })
	t.Run("agent", func(t *testing.T) {
		c, agent := startAgent(t)
		c.send(`{"id":1,"op":"hello","protocol":1,"store":%q}`, servertest.Redis(t, servertest.RedisConfig{}).URL()).expect(`"version"`)
		mark := func(from, to int) {
			const inFlight = 250
			for ; from < to; from += inFlight {
				n := min(inFlight, to-from)
				for i := from; i < from+n; i++ {
					c.send(`{"id":%d,"op":"mark","name":"events/%08d","every_ms":%d}`, i+2, i, dedupTime.Milliseconds())
				}
				for range n {
					c.expect(`"first":true`)
				}
			}
		}
		checkLevelMemory(t, *manyRecords, 16<<20, mark, func() int {
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", agent.Process.Pid))
			if err != nil {
				t.Fatal(err)
			}
			_, rest, _ := strings.Cut(string(status), "RssAnon:")
			return number(t, strings.Fields(rest)[0]) << 10
		})
	})
}
