//go:build unix && proof

package maintenance

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// startSentinel starts Sentinels that know their master by its host name. They start no failover of
// their own within a minute.
func startSentinel(t *testing.T, w *workload, query string, nodeLines ...string) *servertest.Replicated {
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{
		DownAfter: time.Minute, Redis: servertest.RedisConfig{Args: durableRedis.Args},
	})
	w.started()
	for _, s := range r.Sentinels {
		do(t, s, "SENTINEL REMOVE %s", servertest.Service)
		do(t, s, "SENTINEL CONFIG SET resolve-hostnames yes")
		do(t, s, "SENTINEL CONFIG SET announce-hostnames yes")
	}
	for _, node := range r.Nodes {
		for _, line := range nodeLines {
			do(t, node, "CONFIG SET %s", line)
		}
		do(t, node, "CONFIG REWRITE")
	}
	port := portOf(r.Nodes[0])
	for _, replica := range r.Nodes[1:] {
		do(t, replica, "REPLICAOF localhost %s", port)
		awaitReplication(t, replica, linkIsUp)
	}
	for _, s := range r.Sentinels {
		do(t, s, "SENTINEL MONITOR %s localhost %s 2", servertest.Service, port)
		do(t, s, "SENTINEL SET %s down-after-milliseconds 60000 failover-timeout 18000", servertest.Service)
	}
	awaitSentinels(t, r, "slaves=2,sentinels=3")
	w.start(storeURL("redis+sentinel", r.SentinelAddrs()...) + "/" + servertest.Service + query)
	return r
}

func awaitSentinels(t *testing.T, r *servertest.Replicated, status string) {
	t.Helper()
	for _, s := range r.Sentinels {
		await(t, "a Sentinel to report "+status, func() bool { return strings.Contains(s.Info("sentinel")["master0"], status) })
	}
}

// sentinelRollingRestart restarts each node with its Sentinel, as a Helm chart does. A master first
// pauses writes and fails over.
func sentinelRollingRestart(query string) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		r := startSentinel(t, w, query, "replica-announce-ip localhost", "min-replicas-to-write 1")
		for i, node := range slices.Backward(r.Nodes) {
			if node == r.Master() {
				do(t, node, "CLIENT PAUSE %d WRITE", patience.Milliseconds())
				r.Copied()
				r.Moved(r.FailOver())
			}
			master := r.Master()
			r.Sentinels[i].Shutdown()
			node.Kill()
			w.probeFor(3 * time.Second)
			node.Restart("--replicaof", "localhost", portOf(master))
			r.Sentinels[i].Restart()
			awaitReplication(t, node, linkIsUp)
		}
		if r.Master() == r.Nodes[0] {
			t.Fatal("the master did not change")
		}
	}
}

// After the failover, Sentinel lists the old master both by its name and by its address.
func sentinelListsReplicaTwice(t *testing.T, w *workload) {
	r := startSentinel(t, w, allReplicas)
	old := r.FailOver()
	w.probe()
	awaitReplication(t, old, linkIsUp)
	awaitSentinels(t, r, "slaves=3")
}
