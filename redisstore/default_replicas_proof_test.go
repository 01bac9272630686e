//go:build unix && proof

package redisstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Every lock that is granted during a planned failover must exist on the new master. New Stores, which
// never saw the replica, take part too.
func TestPlannedFailoverLosesNoLock(t *testing.T) {
	for _, c := range []struct{ replicas, listed int }{{1, 3}, {2, 3}, {1, 1}, {1, 0}} {
		t.Run(fmt.Sprintf("%d replicas, %d Sentinels listed", c.replicas, c.listed), func(t *testing.T) {
			t.Parallel()
			r := watchedBySentinels(t, c.replicas, 3)
			r.Sentinels[0], r.Sentinels[2] = r.Sentinels[2], r.Sentinels[0]
			running := throughSentinels(t, r, c.listed)
			r.Sentinels[0], r.Sentinels[2] = r.Sentinels[2], r.Sentinels[0] // an unlisted Sentinel leads
			acquire(t, running, "first")
			moved := make(chan struct{})
			go func() {
				defer close(moved)
				r.Moved(r.FailOver())
			}()
			if c.replicas > 1 { // until one has left, the other can acknowledge a write that it never gets
				eventually(t, "the promotion", func() bool { return replicationOf(t, r.Nodes[0]).Online() < c.replicas })
			}
			var granted []string
			for after := 0; after < 5; time.Sleep(20 * time.Millisecond) {
				s, name := running, ownName()
				if c.listed > 0 && len(granted)%2 == 1 {
					s = throughSentinels(t, r, c.listed)
				}
				if st, err := s.Join(t.Context(), name, claim(long)); err != nil || st.State != lease.Held {
					continue
				}
				granted = append(granted, name)
				select {
				case <-moved:
					after++
				default:
				}
			}
			for _, name := range granted {
				if mustDo(t, r.Master(), "GET", "lock:"+name) == nil {
					t.Errorf("the new master lacks one of %d locks", len(granted))
				}
			}
		})
	}
}

// A Sentinel beside a master that is cut off also reports the replica as failed.
func TestSentinelInAMinorityExcusesNoReplica(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 3)
	s := throughSentinels(t, r, 3)
	held := acquire(t, s, "held")
	r.Nodes[1].Stop()
	r.Sentinels[1].Kill() // after a suspension, it would report no failure for 30 s
	r.Sentinels[2].Stop()
	mustDo(t, r.Sentinels[0], "SENTINEL", "SET", servertest.Service, "down-after-milliseconds", "2000")
	eventually(t, "the replica's failure", func() bool {
		return querySentinel(t.Context(), s.opts.Sentinels[0], servertest.Service).replicas == 0
	})
	if err := wantUnconfirmed(t, s, held, "cut off"); !isUnconfirmed(err) {
		t.Errorf("renewal: %v, want no confirmation", err)
	}

	r.Sentinels[1].Restart()
	mustDo(t, r.Sentinels[1], "SENTINEL", "SET", servertest.Service, "down-after-milliseconds", "2000")
	wantWrites(t, s, held)
}

func TestClusterExcusesAReplicaOnlyAfterItHasFailed(t *testing.T) {
	t.Parallel()
	config := servertest.ClusterConfig{NodeTimeout: time.Hour, Redis: servertest.RedisConfig{Args: []string{"--repl-timeout", "3600"}}}
	cluster := servertest.Cluster(t, config)
	s := clusterStore(t, cluster, Options{Prefix: "{lock}:"}) // one master has every name
	master := cluster.Master("lock")
	var replica *servertest.RedisServer
	acquire(t, s, "stream") // a replica can acknowledge only a stream that has begun
	eventually(t, "the replica", func() bool { return len(replicationOf(t, master).Working()) == 1 })
	for _, node := range cluster.Nodes {
		if node.Addr() == replicationOf(t, master).Working()[0].Addr {
			replica = node
		}
	}
	expireSurvey(s)
	held := acquire(t, s, "held")
	replica.Stop()
	wantOnlyRenewals(t, s, held, replica.Addr())

	for _, node := range cluster.Nodes {
		if node != replica {
			mustDo(t, node, "CONFIG", "SET", "cluster-node-timeout", "3000")
		}
	}
	wantWrites(t, s, held)
}

// A write that waits for a replica is sent to the master in the client's slot map, which can be outdated.
func TestRenewalFollowsAClusterFailover(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{NodeTimeout: time.Hour})
	options := Options{Prefix: "{lock}:"} // one master has every name
	renewing, confirming := clusterStore(t, cluster, options), clusterStore(t, cluster, options)
	former := cluster.Master("lock")
	held := acquire(t, renewing, "held")
	eventually(t, "the replica", func() bool { return len(replicationOf(t, former).Working()) == 1 })
	replica := cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(node *servertest.RedisServer) bool {
		return node.Addr() == replicationOf(t, former).Working()[0].Addr
	})]
	id := mustDo(t, former, "CLUSTER", "MYID").(string)
	for _, node := range cluster.Nodes { // a master votes only for a node that it knows as a replica
		eventually(t, "the node to know the replica", func() bool {
			return len(mustDo(t, node, "CLUSTER", "REPLICAS", id).([]any)) == 1
		})
	}
	expireSurvey(renewing)
	mustRenew(t, renewing, held, lease.Held)
	mustRenew(t, confirming, held, lease.Held)

	mustDo(t, replica, "CLUSTER", "FAILOVER")
	eventually(t, "the demotion", func() bool { return replicationOf(t, former).IsReplica })
	eventually(t, "the new replica", func() bool { return len(replicationOf(t, replica).Working()) == 1 })
	mustRenew(t, renewing, held, lease.Held)
	expireSurvey(confirming) // so that it finds the former master without a replica
	if isHeld, replicated, err := confirming.Confirm(t.Context(), held); !isHeld || err != nil {
		t.Errorf("Confirm = %t, %t, %v, want true", isHeld, replicated, err)
	}
}
