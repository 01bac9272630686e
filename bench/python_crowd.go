//go:build unix

package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

//go:embed python/crowd.py
var crowdWorker string

const (
	leaseTable = "lease table" // a hand-written row that waiters poll

	crowdPrefix    = "python-crowd-"
	crowdRoundTrip = time.Millisecond
)

// A crowdStore is a store on which a crowd of processes is measured.
type crowdStore struct {
	name, title string
	start       func(testing.TB) (url string)
	peers       []string

	// The rates for patient callers to reach, as ratios to leaseTable, if that is a peer.
	fewTarget, manyTarget float64
}

var crowdStores = []crowdStore{
	{name: "redis", title: "Redis", peers: []string{redisPy}, start: func(t testing.TB) string {
		return "redis://" + delayed(t, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	}},
	{name: "postgres", title: "PostgreSQL", peers: []string{leaseTable, advisory}, fewTarget: 1.05, manyTarget: 0.7,
		start: withLeaseTable(startPostgres, "public")},
	{name: "pgbouncer", title: "PgBouncer", peers: []string{leaseTable}, fewTarget: 0.6, manyTarget: 0.3,
		start: withLeaseTable(startPgBouncer, "public")},
	{name: "standby", title: "synchronous standby", peers: []string{leaseTable}, fewTarget: 0.6, manyTarget: 0.3,
		start: withLeaseTable(startSynchronousPostgres, "public")},
	{name: "mysql", title: "MariaDB", peers: []string{leaseTable, getLock}, fewTarget: 0.65, manyTarget: 0.45,
		start: withLeaseTable(startMySQL, "test")},
	{name: "etcd", title: "etcd", start: func(t testing.TB) string {
		return "etcd://" + delayed(t, servertest.Etcd(t, servertest.EtcdConfig{}).Addrs()[0])
	}},
	{name: "zookeeper", title: "ZooKeeper", start: func(t testing.TB) string {
		return "zk://" + delayed(t, servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0))
	}},
	{name: "files", title: "files", start: func(t testing.TB) string { return "file:" + t.TempDir() }},
}

// delayed returns the address of a proxy that adds crowdRoundTrip to the path to addr.
func delayed(t testing.TB, addr string) string {
	return servertest.NewLink(t, addr, crowdRoundTrip/2).Addr()
}

// withLeaseTable returns a function that starts a SQL server and creates leaseTable in its default schema.
func withLeaseTable(start sqlStarter, defaultSchema string) func(testing.TB) string {
	return func(t testing.TB) string {
		db := start(t)
		db.query("CREATE TABLE leases (name varchar(64) PRIMARY KEY, owner integer, expires timestamp NULL)")
		db.query("INSERT INTO leases (name) VALUES ('crowd')")
		return db.url(delayed(t, db.addr), defaultSchema)
	}
}

// client returns the name of a library's row. It includes the store, because all stores share a table.
func (store crowdStore) client(library string) string { return store.title + ": " + library }

// crowdScenarios lists one scenario for each store, with its goals. The metrics describe 8 and 32
// processes. A test can use fewer.
func crowdScenarios(few, many int) (all []scenario) {
	for _, store := range crowdStores {
		client := store.client(ours)
		goals := []goal{
			{client: client, metric: shortWaitRatio, atLeast: 0.7},
			{client: client, metric: errorShare, atMost: 0.1},
		}
		if slices.Contains(store.peers, leaseTable) {
			table := []string{store.client(leaseTable)}
			goals = append(goals,
				goal{client: client, metric: fewPatient, than: table, atLeast: store.fewTarget},
				goal{client: client, metric: manyPatient, than: table, atLeast: store.manyTarget})
		}
		title := store.title + ": one name held for 5 ms, a crowd of Python processes"
		all = append(all, named(crowdPrefix+store.name, title, store.scenario(few, many), goals...))
	}
	return all
}

// A crowdConfig configures a worker. The libraries take turns in the same processes.
type crowdConfig struct {
	URL       string
	Libraries []string
}

// startCrowd starts the store and its workers.
func (store crowdStore) startCrowd(s server, processes int, libraries []string) ([]*child, error) {
	p, err := currentPython()
	if err != nil {
		return nil, err
	}
	t, end := servertest.Alone()
	s.atEnd(end)
	return p.start(s, processes, crowdWorker, crowdConfig{URL: store.start(t), Libraries: libraries})
}

func (store crowdStore) scenario(few, many int) scenario {
	columns := []metric{fewPatient, manyPatient, wait300ms, wait100ms, shortWaitRatio, manyLongest, errorShare, failed}
	return scenario{columns: columns, base: store.client(ours), maxRounds: 3, open: func(s server) (all []contender, err error) {
		libraries := append([]string{ours}, store.peers...)
		children, err := store.startCrowd(s, many, libraries)
		if err != nil {
			return nil, err
		}
		for _, library := range libraries {
			// Waiters subscribe and prepare their statements on first use.
			if _, err := briefHolds(library, 0).run(children, 300*time.Millisecond); err != nil {
				return nil, err
			}
			all = append(all, contender{store.client(library), func(d time.Duration) (figures, error) {
				return crowdRound(library, children[:few], children, 5*d) // Overload takes time to build up.
			}})
		}
		return all, nil
	}}
}

// crowdRound runs each of the four phases for d.
func crowdRound(library string, few, many []*child, d time.Duration) (figures, error) {
	f := figures{errorShare: 0}
	var failure error
	for _, phase := range []struct {
		metric   metric
		children []*child
		wait     time.Duration
	}{
		{fewPatient, few, 0},
		{manyPatient, many, 0},
		{wait300ms, many, 300 * time.Millisecond},
		{wait100ms, many, 100 * time.Millisecond},
	} {
		result, err := briefHolds(library, phase.wait).run(phase.children, d)
		if err != nil {
			return nil, err
		}
		f[phase.metric] = rateWithin(result.Holds, d)
		if phase.metric == manyPatient {
			f[manyLongest] = float64(longestWait(result.Holds))
		}
		if len(result.Errors) > 0 {
			f[errorShare] = max(f[errorShare], float64(len(result.Errors))/float64(result.Calls))
			failure = errors.New(result.Errors[0])
		}
	}
	if f[manyPatient] > 0 {
		f[shortWaitRatio] = min(f[wait300ms], f[wait100ms]) / f[manyPatient]
	}
	return withFailure(f, failure)
}

func longestWait(holds []timedHold) (longest time.Duration) {
	for _, h := range holds {
		longest = max(longest, h.Acquired-h.Requested)
	}
	return longest
}

// A crowdPhase is a period in which all workers use the same library and the same wait.
type crowdPhase struct {
	Library string
	Wait    time.Duration `json:",omitempty"` // 0 means no limit

	Hold         time.Duration
	LongestPause time.Duration // after each call
}

func briefHolds(library string, wait time.Duration) crowdPhase {
	return crowdPhase{Library: library, Wait: wait, Hold: 5 * time.Millisecond, LongestPause: 20 * time.Millisecond}
}

// A crowdResult has the calls of one phase.
type crowdResult struct {
	Calls  int
	Holds  []timedHold
	Errors []string // a call that gives up because the lock is held is not an error
}

// run returns the combined result of all children. It fails if two holds overlap.
func (p crowdPhase) run(children []*child, d time.Duration) (all crowdResult, err error) {
	for _, c := range children {
		if err := json.NewEncoder(c.stdin).Encode(p); err != nil {
			return all, err
		}
	}
	results, err := runRound[crowdResult](children, d)
	if err != nil {
		return all, err
	}
	for _, r := range results {
		all.Calls += r.Calls
		all.Holds = append(all.Holds, r.Holds...)
		all.Errors = append(all.Errors, r.Errors...)
	}
	_, err = mergeHolds([][]timedHold{all.Holds})
	return all, err
}
