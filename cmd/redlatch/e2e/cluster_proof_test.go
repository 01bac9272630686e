//go:build unix && proof

package e2e

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// failMaster kills a master, and waits until the other nodes have flagged it. They then keep that flag
// even if it returns, as they otherwise do for two node timeouts.
func failMaster(t *testing.T, c *servertest.RedisCluster, master *servertest.RedisServer) {
	t.Helper()
	master.Kill()
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(node *servertest.RedisServer) bool { return node == master })
	for _, node := range others {
		servertest.Eventually(t, waitTimeout, "the flag of the failed master", func() bool {
			return strings.Contains(servertest.MustDo(t, node, "CLUSTER", "NODES").(string), "master,fail ")
		})
	}
	for _, node := range others {
		do(t, node, "CONFIG SET cluster-node-timeout 3600000")
	}
}

// nameOn returns a name with the prefix whose lock the master stores.
func nameOn(c *servertest.RedisCluster, master *servertest.RedisServer, prefix string) string {
	for i := 0; ; i++ {
		if name := prefix + strconv.Itoa(i); c.Master("lock:"+name) == master {
			return name
		}
	}
}

func TestClusterMasterThatOthersHaveFlagged(t *testing.T) {
	t.Parallel()
	c := servertest.Cluster(t, servertest.ClusterConfig{
		Replicas: -1, NodeTimeout: failoverTimeout,
		Redis: servertest.RedisConfig{Args: []string{"--cluster-require-full-coverage", "no"}},
	})
	healthy, failed := c.Master("lock:{\x04names}"), c.Nodes[0]
	if failed == healthy {
		failed = c.Nodes[1]
	}
	store := "redis+cluster://" + healthy.Addr()
	reachable := nameOn(c, healthy, "reachable")
	free := nameOn(c, failed, "free")
	acquired(t, store, reachable)
	acquired(t, store, nameOn(c, failed, "unreachable"))
	listedNames(t, store, 2)
	failMaster(t, c, failed)

	t.Run("ls lists the locks of the other masters", func(t *testing.T) {
		servertest.Eventually(t, waitTimeout, "a partial list", func() bool {
			p := start(t, store, "ls", "-o", "name")
			return p.code() == 0 && p.out.String() == reachable+"\n" && strings.Contains(p.err.String(), "not in the list: ")
		})
	})
	t.Run("doctor names it", func(t *testing.T) {
		waitForCheck(t, store, "connect of "+failed.Addr(), "fail")
	})
	t.Run("its locks work after a restart", func(t *testing.T) {
		failed.Restart()
		servertest.Eventually(t, waitTimeout, "a lock on the restarted master", func() bool {
			return start(t, store, "acquire", "--ttl", longTTL, free).code() == 0
		})
	})
}
