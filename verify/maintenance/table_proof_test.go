//go:build unix && proof

package maintenance

import (
	"flag"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// An effect is a set of the failures that the manual predicts for an event. The manual never
// predicts a second holder or a stuck lock.
type effect int

const harmless effect = 0

const (
	// A waiter with default options may give up. A job that ends during the event may run again if
	// the command says that it was not recorded.
	outage effect = 1 << iota

	lostLocks   // holders may be stopped
	lostRecords // completed and paused jobs may run
)

// A row's function starts the servers, calls w.start, and causes the event. The store must be
// available again when it returns.
type row struct {
	name      string
	run       func(t *testing.T, w *workload)
	predicted effect
}

// A comment names the section of the manual that predicts a loss. operations/outages.md predicts
// the effects of an outage.
var table = []row{
	{"sentinel/rolling restart", sentinelRollingRestart(""), outage},
	{"sentinel/rolling restart with all replicas", sentinelRollingRestart(allReplicas), outage},
	{"sentinel/failover with names and addresses", sentinelListsReplicaTwice, outage},

	{"cluster/master crashes", clusterCrashWithDefaults, outage | lostLocks}, // stores/redis-replicated.md, Cluster
	{"cluster/master crashes with a long TTL", clusterCrashWithLongTTL, outage},
	{"cluster/planned failover", clusterFailover(""), harmless},
	{"cluster/planned failover with replicas", clusterFailover(oneReplica), harmless},
	{"cluster/short migration", clusterMigration(noReplicas, 3*time.Second), harmless},
	{"cluster/short migration with replicas", clusterMigration(1, 3*time.Second), harmless},
	{"cluster/long migration", clusterMigration(noReplicas, 40*time.Second), outage},
	{"cluster/long migration with replicas", clusterMigration(1, 40*time.Second), outage},
	{"cluster/shard is replaced", clusterReplaceShard, harmless},
	{"cluster/host of the URL is removed", clusterRemoveHost, harmless},
	{"cluster/script flush and idle timeout", clusterFlushScripts, harmless},
	{"cluster/write pause", clusterPauseWrites, outage},
	{"cluster/busy script", clusterBusyScript, outage},
	{"cluster/failed snapshot", clusterFailedSnapshot, outage},
	{"cluster/slow loading", clusterSlowLoading, outage},

	{"redlock/rolling restart with snapshots", redlockRestartWithSnapshots, outage},
	{"redlock/rolling restart without persistence", redlockRestartWithoutData, lostRecords}, // stores/redis-replicated.md, Redlock
	{"redlock/server rejects writes", redlockRejectWrites, harmless},
	{"redlock/server crashes with a short longest TTL", redlockCrashWithShortTTL, harmless},

	{"redis/restart", redisRestart(""), outage},
	{"redis/restart in plain mode", redisRestart("?plain=true"), outage},
	{"redis/replica restarts", redisReplicaRestart, harmless},
	{"redis/failover behind a TCP proxy", redisFailoverBehindProxy, outage},
	{"redis/HAProxy restarts", haproxyRestart(oneRedis), outage},
	{"redis/two masters behind HAProxy", redisTwoMastersBehindHAProxy, outage},
	{"redis/connections are dropped silently", silentDrop(oneRedis), harmless},

	{"etcd/compaction and defragmentation", etcdCompact, harmless},
	{"etcd/long defragmentation of a follower", etcdLongDefragmentation((*servertest.EtcdCluster).Follower), outage},
	{"etcd/long defragmentation of the leader", etcdLongDefragmentation((*servertest.EtcdCluster).Leader), outage | lostLocks}, // stores/etcd.md, Setup
	{"etcd/leader transfers", etcdTransferLeadership, harmless},
	{"etcd/rolling restart", etcdRollingRestart, harmless},
	{"etcd/rolling restart with simple tokens", etcdRestartWithSimpleTokens, harmless},
	{"etcd/rolling restart with JWT", etcdRestartWithJWT, harmless},
	{"etcd/learner beside one voter", etcdLearner(1), harmless},
	{"etcd/learner beside two voters", etcdLearner(2), harmless},
	{"etcd/leader is replaced", etcdReplaceLeader, harmless},
	{"etcd/quota", etcdQuota, outage},
	{"etcd/host of another cluster", etcdForeignHost, harmless},
	{"etcd/HAProxy restarts", haproxyRestart(oneEtcd), outage},
	{"etcd/hung follower behind HAProxy", etcdHungFollowerBehindHAProxy, outage},
	{"etcd/connections are dropped silently", silentDrop(oneEtcd), harmless},
	{"etcd/proxy with authentication", etcdProxyWithAuthentication, harmless},
	{"etcd/proxy with a hung follower", etcdProxyHungFollower, outage | lostLocks}, // stores/etcd.md, Limits
	{"etcd/proxy with a late response", etcdProxyLateResponse, outage | lostLocks}, // stores/etcd.md, Limits

	{"zookeeper/rolling restart with local sessions", zooKeeperRollingRestart, outage},
	{"zookeeper/leader restarts behind an observer", zooKeeperObserver, outage},
	{"zookeeper/reconfiguration", zooKeeperReconfigure, outage},
	{"zookeeper/quota", zooKeeperQuota, outage},
	{"zookeeper/host of another ensemble", zooKeeperForeignHost, harmless},
	{"zookeeper/connections are dropped silently", silentDrop(oneZooKeeper), harmless},

	{"postgres/restart", postgresRestart, outage},
	{"postgres/failover with several hosts", postgresFailover, outage},
	{"postgres/restart behind pgbouncer in session mode", postgresBehindBouncer("session"), outage},
	{"postgres/restart behind pgbouncer in transaction mode", postgresBehindBouncer("transaction"), outage},
	{"postgres/stale standby and restart behind Pgpool-II", postgresBehindPgpool(false), outage},
	{"postgres/stale standby and restart behind a caching Pgpool-II", postgresBehindPgpool(true), outage},
	{"postgres/HAProxy restarts", haproxyRestart(onePostgres), outage},
	{"postgres/connections are dropped silently", silentDrop(onePostgres), harmless},

	{"mysql/restart", mysqlRestart, outage},
	{"mysql/restart behind a TCP proxy", mysqlRestartBehindProxy, outage},
	{"mysql/proxy caches queries", mysqlCachedQueries, harmless},
	{"mysql/proxy reads from a replica", mysqlStaleReads, outage},
	{"mysql/connections are dropped silently", silentDrop(oneMySQL), harmless},
}

var atomicMigration = flag.Bool("atomic-migration", false, "add the row that needs Redis 8.4 or later")

const (
	concurrentRows   = 16 // the rows mostly wait
	concurrentStarts = 3  // starting servers takes processor time from the other rows
)

func TestMain(m *testing.M) {
	servertest.DefaultParallel(concurrentRows)
	m.Run()
}

func TestLocksSurviveMaintenance(t *testing.T) {
	rows := slices.Clone(table)
	if *atomicMigration {
		rows = append(rows, row{"cluster/atomic migration", clusterAtomicMigration, harmless})
	}
	programs := findPrograms(t)
	starting := make(chan struct{}, concurrentStarts)
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			starting <- struct{}{}
			started := sync.OnceFunc(func() { <-starting })
			defer started()
			w := &workload{host: newHost(t, programs), predicted: row.predicted, started: started}
			defer w.checkReports()
			row.run(t, w)
			w.finish()
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patience is the timeout of every wait. It exceeds the time for which an abandoned lock can last.
const patience = 3 * time.Minute

// await is like servertest.Eventually, but polls less often, because many rows wait at once.
func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("still waiting after %v for: %s", patience, what)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func storeURL(scheme string, addrs ...string) string {
	return scheme + "://" + strings.Join(addrs, ",")
}
