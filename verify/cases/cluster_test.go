//go:build unix

package cases

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// onCluster returns a Locker with its own cluster client.
func onCluster(t *testing.T, cluster *servertest.RedisCluster, cfg redlatch.Config) *redlatch.Locker {
	t.Helper()
	c := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: cluster.Addrs(), ContextTimeoutEnabled: true, DialTimeout: testTimeout, ReadTimeout: testTimeout, PoolTimeout: testTimeout,
	})
	return locker(t, storeOn(t, c), cfg)
}

// When a master fails, only its slots become unavailable, unless the cluster requires full
// coverage.
func TestCL05FailedMasterAffectsOnlyItsSlots(t *testing.T) {
	t.Parallel()
	for coverage, others := range map[string]bool{"yes": false, "no": true} {
		t.Run("full coverage "+coverage, func(t *testing.T) {
			t.Parallel()
			cluster := servertest.Cluster(t, servertest.ClusterConfig{
				Replicas: -1, Redis: servertest.RedisConfig{Args: []string{"--cluster-require-full-coverage", coverage}},
			})
			l := onCluster(t, cluster, redlatch.Config{})
			name := func(node *servertest.RedisServer) string {
				for i := 0; ; i++ {
					if n := fmt.Sprint("n", i); cluster.Master("lock:"+n) == node {
						return n
					}
				}
			}
			dead, alive := name(cluster.Nodes[0]), name(cluster.Nodes[1])
			held := mustLock(t, l, alive, redlatch.Options{TTL: long})
			mustUnlock(t, held)
			cluster.Nodes[0].Kill()
			eventually(t, "the cluster to detect the failure", func() bool {
				return strings.Contains(fmt.Sprint(cluster.Nodes[1].Do("CLUSTER", "INFO")), "cluster_state:fail") ||
					others && strings.Contains(fmt.Sprint(cluster.Nodes[1].Do("CLUSTER", "NODES")), "fail")
			})
			_, err := l.TryLock(t.Context(), dead, redlatch.Options{})
			mustBe(t, err, redlatch.ErrUnavailable)
			if !others {
				_, err := l.TryLock(t.Context(), alive, redlatch.Options{})
				mustBe(t, err, redlatch.ErrUnavailable)
				if err == nil || !strings.Contains(err.Error(), "CLUSTERDOWN") {
					t.Errorf("%v", err)
				}
				return
			}
			mustUnlock(t, mustLock(t, l, alive, redlatch.Options{}))
		})
	}
}
