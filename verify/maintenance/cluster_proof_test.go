//go:build unix && proof

package maintenance

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const noReplicas = -1

// newCluster starts three masters with Redis's default node timeout.
func newCluster(t *testing.T, replicas int, config servertest.RedisConfig) (c *servertest.RedisCluster, url string) {
	c = servertest.Cluster(t, servertest.ClusterConfig{Replicas: replicas, NodeTimeout: 15 * time.Second, Redis: config})
	return c, storeURL("redis+cluster", c.Addrs()[:3]...)
}

// startCluster starts the workload on a cluster without replicas.
func startCluster(t *testing.T, w *workload, config servertest.RedisConfig) *servertest.RedisCluster {
	c, url := newCluster(t, noReplicas, config)
	w.start(url)
	return c
}

// startReplicatedCluster starts the workload on a cluster that is ready for a failover.
func startReplicatedCluster(t *testing.T, w *workload, query string) *servertest.RedisCluster {
	c, url := newCluster(t, 1, servertest.RedisConfig{})
	w.started()
	// A node can list a replica before it knows whose replica that is.
	// Until then, a master ignores the replica's request for a failover.
	for _, master := range c.Nodes[:3] {
		replicaEntry := "slave " + nodeID(t, master)
		for _, node := range c.Nodes {
			await(t, "a node to know the replica of a master", func() bool {
				return strings.Contains(do(t, node, "CLUSTER NODES").(string), replicaEntry)
			})
		}
	}
	w.start(url + query)
	c.Settled()
	return c
}

func nodeID(t *testing.T, s *servertest.RedisServer) string { return do(t, s, "CLUSTER MYID").(string) }

func clusterCrashWithDefaults(t *testing.T, w *workload) {
	c := startReplicatedCluster(t, w, "")
	w.wantFinding(w.url, "fail-over", "warn")
	crashMaster(t, w, c)
}

func clusterCrashWithLongTTL(t *testing.T, w *workload) {
	c := startReplicatedCluster(t, w, "?ttl=60s")
	w.wantFinding(w.url, "fail-over", "ok")
	crashMaster(t, w, c)
}

func crashMaster(t *testing.T, w *workload, c *servertest.RedisCluster) {
	c.Master(heldKey).Kill()
	w.probe()
	await(t, "a replica to take over", func() bool { return c.Has(heldKey) })
	c.Settled()
}

func clusterFailover(query string) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		c := startReplicatedCluster(t, w, query)
		for i, replica := range c.Nodes[3:] {
			master := c.Nodes[i]
			if master == c.Master(heldKey) {
				w.probe()
			}
			do(t, replica, "CLUSTER FAILOVER")
			awaitReplication(t, replica, "role:master")
			awaitReplication(t, master, linkIsUp)
		}
	}
}

// clusterMigration leaves the keys of a slot divided between two masters for d.
func clusterMigration(replicas int, d time.Duration) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		c, url := newCluster(t, replicas, servertest.RedisConfig{})
		w.start(url)
		source := c.Master(heldKey)
		hasKeys := func(s *servertest.RedisServer) bool {
			return do(t, s, "CLUSTER COUNTKEYSINSLOT %d", c.Slot(heldKey)) != int64(0)
		}
		calls := 0
		c.Migrate(heldKey, func() {
			calls++
			if calls == 1 { // no key has moved yet
				return
			}
			if !hasKeys(source) {
				t.Fatal("the slot is not divided")
			}
			w.probeFor(d)
		})
		if c.Master(heldKey) == source {
			t.Fatal("the slot did not move")
		}
	}
}

func clusterAtomicMigration(t *testing.T, w *workload) {
	c := startCluster(t, w, servertest.RedisConfig{})
	for range 2 * len(c.Nodes) {
		source := c.Master(heldKey)
		target := c.Nodes[(slices.Index(c.Nodes, source)+1)%len(c.Nodes)]
		do(t, target, "CLUSTER MIGRATION IMPORT %d %[1]d", c.Slot(heldKey))
		w.probeFor(time.Second)
		for _, node := range c.Nodes {
			await(t, "a node to learn that the slot has moved", func() bool {
				return slices.Contains(slotsOf(t, node, target), c.Slot(heldKey))
			})
		}
	}
}

// slotsOf returns the slots of a master, according to a node.
func slotsOf(t *testing.T, node, master *servertest.RedisServer) (slots []int) {
	for _, entry := range do(t, node, "CLUSTER SLOTS").([]any) {
		fields := entry.([]any)
		first, last, port := fields[0].(int64), fields[1].(int64), fields[2].([]any)[1]
		if fmt.Sprint(port) != portOf(master) {
			continue
		}
		for slot := first; slot <= last; slot++ {
			slots = append(slots, int(slot))
		}
	}
	return slots
}

func clusterReplaceShard(t *testing.T, w *workload) {
	c := startCluster(t, w, servertest.RedisConfig{Lines: []string{"cluster-allow-replica-migration no"}})
	old, next := c.Master(heldKey), c.AddMaster(t)
	oldID, nextID := nodeID(t, old), nodeID(t, next)
	await(t, "the end of the handshake", func() bool {
		return strings.Contains(do(t, old, "CLUSTER NODES").(string), nextID) && strings.Contains(do(t, next, "CLUSTER NODES").(string), oldID)
	})
	for slots := range slices.Chunk(slotsOf(t, old, old), 100) {
		forSlots(t, next, slots, "SETSLOT", "IMPORTING", oldID)
		forSlots(t, old, slots, "SETSLOT", "MIGRATING", nextID)
		if slices.Contains(slots, c.Slot(heldKey)) {
			w.probe()
		}
		moveKeys(t, old, next, slots)
		forSlots(t, next, slots, "SETSLOT", "NODE", nextID)
		forSlots(t, old, slots, "SETSLOT", "NODE", nextID)
	}
	removeNode(t, c, old)
	if c.Master(heldKey) != next {
		t.Fatal("the new shard does not have the lock")
	}
	w.probe()
}

// moveKeys migrates keys until the source has none in the slots.
func moveKeys(t *testing.T, source, target *servertest.RedisServer, slots []int) {
	for moved := true; moved; {
		moved = false
		for _, keys := range forSlots(t, source, slots, "GETKEYSINSLOT", "1000") {
			for _, key := range keys.([]any) {
				servertest.MustDo(t, source, "MIGRATE", "127.0.0.1", portOf(target), key.(string), "0", "20000")
				moved = true
			}
		}
	}
}

// forSlots runs a subcommand of CLUSTER for each slot, in one pipeline.
func forSlots(t *testing.T, s *servertest.RedisServer, slots []int, subcommand string, args ...string) (replies []any) {
	t.Helper()
	conn, err := servertest.Dial(s.Socket())
	must(t, err)
	defer conn.Close()
	for _, slot := range slots {
		must(t, conn.Send(append([]string{"CLUSTER", subcommand, strconv.Itoa(slot)}, args...)...))
	}
	for range slots {
		reply, err := conn.Receive(patience)
		must(t, err)
		replies = append(replies, reply)
	}
	return replies
}

// removeNode removes a master without slots, as redis-cli's del-node does. The node keeps running.
func removeNode(t *testing.T, c *servertest.RedisCluster, removed *servertest.RedisServer) {
	id := nodeID(t, removed)
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(s *servertest.RedisServer) bool { return s == removed })
	for _, node := range others {
		await(t, "a node to know the empty master", func() bool {
			return strings.Contains(do(t, node, "CLUSTER NODES").(string), id) && len(slotsOf(t, node, removed)) == 0
		})
	}
	for _, node := range others {
		do(t, node, "CLUSTER FORGET %s", id)
	}
	do(t, removed, "CLUSTER RESET SOFT")
	awaitRejection(t, removed, "CLUSTERDOWN")
}

func clusterRemoveHost(t *testing.T, w *workload) {
	c, _ := newCluster(t, noReplicas, servertest.RedisConfig{Lines: []string{
		"cluster-announce-hostname localhost", "cluster-preferred-endpoint-type hostname", "cluster-require-full-coverage no",
	}})
	extra := c.AddMaster(t)
	w.start(storeURL("redis+cluster", extra.Addr(), c.Nodes[0].Addr(), c.Nodes[1].Addr()))
	removeNode(t, c, extra)
	for range 3 { // each command chooses a host at random
		w.probe()
		w.checkAvailable()
	}
}

func clusterFlushScripts(t *testing.T, w *workload) {
	c := startCluster(t, w, servertest.RedisConfig{})
	master := c.Master(heldKey)
	idle, err := servertest.Dial(master.Addr())
	must(t, err)
	defer idle.Close()
	for _, node := range c.Nodes {
		do(t, node, "CONFIG SET timeout 2")
	}
	if _, err := idle.Receive(patience); !errors.Is(err, io.EOF) {
		t.Fatalf("the server did not close an idle connection: %v", err)
	}
	for _, node := range c.Nodes {
		do(t, node, "CONFIG RESETSTAT")
		do(t, node, "SCRIPT FLUSH")
	}
	w.probe()
	await(t, "a client to miss its script", func() bool { return master.Info("errorstats")["errorstat_NOSCRIPT"] != "" })
}

func clusterPauseWrites(t *testing.T, w *workload) {
	c := startCluster(t, w, servertest.RedisConfig{})
	master := c.Master(heldKey)
	for _, node := range c.Nodes {
		do(t, node, "CLIENT PAUSE %d WRITE", shortOutage.Milliseconds())
	}
	w.probe()
	await(t, "the pause to block a client", func() bool { return master.Info("clients")["blocked_clients"] != "0" })
	must(t, applicationWrite(master)) // returns when the pause ends
}

func clusterBusyScript(t *testing.T, w *workload) {
	master := startCluster(t, w, servertest.RedisConfig{}).Master(heldKey)
	conn, err := servertest.Dial(master.Addr())
	must(t, err)
	defer conn.Close()
	must(t, conn.Send("EVAL", "while true do end", "0"))
	w.probeFor(shortOutage)
	awaitRejection(t, master, "BUSY")
	do(t, master, "SCRIPT KILL")
}

func clusterFailedSnapshot(t *testing.T, w *workload) {
	master := startCluster(t, w, servertest.RedisConfig{}).Master(heldKey)
	snapshot := filepath.Join(master.Dir(), "dump.rdb")
	must(t, os.Mkdir(snapshot, 0o700)) // a file cannot replace a directory
	servertest.MustDo(t, master, "CONFIG", "SET", "save", "3600 1")
	do(t, master, "BGSAVE")
	awaitRejection(t, master, "MISCONF")
	w.probeFor(shortOutage)
	must(t, os.Remove(snapshot))
	do(t, master, "SAVE")
	must(t, applicationWrite(master))
}

func clusterSlowLoading(t *testing.T, w *workload) {
	master := startCluster(t, w, servertest.RedisConfig{WhileLoading: true, Lines: []string{"rdbcompression no"}}).Master(heldKey)
	do(t, master, "DEBUG POPULATE 2000 {%s}padding 1024", heldKey)
	servertest.MustDo(t, master, "CONFIG", "SET", "save", "3600 1")
	master.Shutdown()
	// Each key takes 50 ms to load, and the server responds between keys.
	master.Restart("--key-load-delay", "50000", "--loading-process-events-interval-bytes", "1024")
	w.probeFor(shortOutage - 2*time.Second) // a master rejects writes for 2 s after it has loaded
	if master.Info("persistence")["loading"] != "1" {
		t.Fatal("the server is not loading")
	}
	do(t, master, "CONFIG SET key-load-delay 0")
	await(t, "the server to accept writes", func() bool { return applicationWrite(master) == nil })
}
