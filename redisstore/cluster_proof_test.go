//go:build unix && proof

package redisstore

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A slot migrates and a master dies while a lock is contended. Holders must never overlap, fences
// must increase, and the lock must remain available.
//
// Migration produces MOVED, ASK and TRYAGAIN. The failover happens after the replica has caught up;
// verify/failover covers a lagging replica.
func TestLockSurvivesMigrationAndFailover(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{})
	var inside atomic.Int32
	var lastFence atomic.Uint64
	var got atomic.Int64
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var work sync.WaitGroup
	for range 3 {
		s := clusterStore(t, cluster, Options{Replicas: 1})
		for range 4 {
			work.Go(func() {
				for ctx.Err() == nil {
					visit(ctx, s, claim(2*time.Second), 5*time.Second, func(fence uint64) {
						if n := inside.Add(1); n != 1 {
							t.Errorf("%d hold the lock", n)
						}
						if last := lastFence.Swap(fence); last >= fence {
							t.Errorf("fence %d after %d", fence, last)
						}
						time.Sleep(time.Millisecond)
						inside.Add(-1)
						got.Add(1)
					})
				}
			})
		}
	}
	thaw := func(what string) {
		t.Helper()
		from := got.Load()
		eventually(t, "handoffs to continue "+what, func() bool { return got.Load() > from+5 })
	}
	thaw("at the start")
	for range 3 {
		cluster.Migrate("lock:n", func() {
			before := migrationErrors(cluster)
			eventually(t, "a call during the migration", func() bool { return migrationErrors(cluster) > before })
		})
		thaw("after its slot has moved")
	}
	cluster.Settled()
	dead := cluster.Master("lock:n")
	dead.Kill()
	eventually(t, "another master", func() bool { return cluster.Has("lock:n") })
	dead.Restart() // as the new master's replica, which the stores wait for
	thaw("after its master has died")
	stop()
	work.Wait()
	t.Logf("%d acquisitions", got.Load())
}

func TestClusterNotifiesWaitersAfterFailover(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{})
	a, b := clusterStore(t, cluster, Options{}), clusterStore(t, cluster, Options{})
	checkHandoff(t, cluster, a, b, "n", "at first")
	cluster.Settled()
	dead := cluster.Master("lock:n")
	dead.Kill()
	eventually(t, "another master", func() bool { return cluster.Has("lock:n") })
	checkHandoff(t, cluster, a, b, "n", "after its master has died")
}

func TestScanSkipsReplacedClusterMaster(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{})
	acquire(t, clusterStore(t, cluster, Options{}), "n")
	cluster.Settled()
	cluster.Master("lock:n").Kill()
	eventually(t, "another master", func() bool { return cluster.Has("lock:n") })

	s := clusterStore(t, cluster, Options{})
	eventually(t, "a complete scan", func() bool {
		found, err := s.scan(t.Context(), "", nil)
		return err == nil && slices.Equal(found, []string{"n"})
	})
}

// go-redis may query the hung master for the slot map, even repeatedly.
func TestNamesWithHungClusterMaster(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, quiet(servertest.RedisConfig{Args: []string{"--cluster-require-full-coverage", "no"}}))
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs(), ContextTimeoutEnabled: true})
	defer client.Close()
	s, err := New(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	all, left, lost := spread(t, cluster, s)
	eventually(t, "all names", func() bool { return slices.Equal(names(t, s, ""), all) })
	lost.Stop()
	defer lost.Continue()
	listed(t, s, left)
}

// go-redis does not dial a master that the cluster has marked as failed.
func TestFailedClusterMasterIsAnOutage(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1})
	failed := cluster.Master("lock:n")
	failed.Kill()
	for _, node := range cluster.Nodes {
		eventually(t, "a node to notice the failure", func() bool {
			return node == failed || strings.Contains(servertest.MustDo(t, node, "CLUSTER", "NODES").(string), "master,fail ")
		})
	}

	if _, err := clusterStore(t, cluster, Options{}).Join(t.Context(), "n", claim(long)); !driver.Outage(err) {
		t.Errorf("Join = %v, want an outage", err)
	}
}
