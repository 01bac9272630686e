//go:build unix

package cases

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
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

func TestCL01SeveralLocksOfDifferentSlots(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: long}) // so that a busy node is not marked as failed
	l, other := onCluster(t, cluster, retryConfig("a")), onCluster(t, cluster, redlatch.Config{})
	for _, names := range [][]string{{"a", "b", "c", "d"}, {"{x}a", "{x}b"}} {
		all, err := l.LockAll(t.Context(), names, redlatch.Options{TTL: long})
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			_, err := other.TryLock(t.Context(), name, redlatch.Options{})
			mustBe(t, err, redlatch.ErrHeld)
		}
		mustUnlock(t, all)
	}
	held := mustLock(t, l, "c", redlatch.Options{TTL: long})
	_, err := other.LockAll(t.Context(), []string{"a", "b", "c", "d"}, redlatch.Options{TTL: long, MaxAttempts: 1})
	mustBe(t, err, redlatch.ErrHeld)
	for _, name := range []string{"a", "b", "d"} {
		free(t, l, name)
	}
	mustUnlock(t, held)
}

// Braces determine a key's slot. Names that contain them must be distinct locks and support
// waiting, which uses additional keys.
func TestCL03NamesWithBraces(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: long}) // so that a busy node is not marked as failed
	l, other := onCluster(t, cluster, retryConfig("a")), onCluster(t, cluster, retryConfig("b"))
	names := []string{"{a}", "a{b}c", "{{Test}:x}:key", "}{", "{", "}", "{}", "{}x", "{}y", "x{}y{z}", "x{}y{w}"}
	random := rand.New(rand.NewPCG(1, 2))
	for range 15 * rounds {
		name := make([]byte, 1+random.IntN(8))
		for i := range name {
			name[i] = "{}{}ab"[random.IntN(6)]
		}
		names = append(names, string(name))
	}
	all := make(map[string]*redlatch.Held)
	for _, name := range names {
		if all[name] == nil {
			all[name] = mustLock(t, l, name, redlatch.Options{TTL: long}) // all previous names are still held
		}
	}
	var work sync.WaitGroup
	for name, held := range all {
		work.Go(func() {
			got := make(chan *redlatch.Held, 1)
			go func() { got <- mustLock(t, other, name, redlatch.Options{TTL: long}) }()
			queued(t, l, name, 1)
			mustUnlock(t, held)
			mustUnlock(t, <-got)
		})
	}
	work.Wait()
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
