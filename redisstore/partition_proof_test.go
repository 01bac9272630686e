//go:build unix && proof

package redisstore

import (
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// wantNoRenewal renews a lock from the start of a partition until after a failover would have begun. The
// replica never learns of a renewal, so each one that counts could give the lock two holders.
func wantNoRenewal(t *testing.T, s *Store, held driver.Ref) {
	t.Helper()
	for began := time.Now(); time.Since(began) < 10*time.Second; {
		err := s.Renew(t.Context(), []driver.Ref{held})[0].Err
		if err == nil {
			t.Fatalf("a renewal counted %v after the partition began", time.Since(began))
		}
		if !isUnconfirmed(err) {
			return // the master has stopped serving
		}
	}
}

func TestMasterThatIsCutOffFromSentinelsRenewsNothing(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(*testing.T, *servertest.Replicated) *Store{
		"one Sentinel is cut off with it": func(t *testing.T, r *servertest.Replicated) *Store {
			return storeVia(t, r.Sentinels[2].Addr(), r.Sentinels[0].Addr(), r.Sentinels[1].Addr())
		},
		"the client hides its Sentinels": func(t *testing.T, r *servertest.Replicated) *Store { return throughSentinels(t, r, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := partitionable(t)
			s := connect(t, r)
			held := acquire(t, s, "held")
			isolate(r, r.Nodes[0], r.Nodes[1], servertest.ClientHost)
			wantNoRenewal(t, s, held)
		})
	}
}

// stallLink cuts a master off from some servers, and from no others.
func stallLink(master *servertest.RedisServer, servers ...*servertest.RedisServer) {
	var hosts []string
	for _, server := range servers {
		server.BlockFrom(master.Host())
		hosts = append(hosts, server.Host())
	}
	master.BlockFrom(hosts...)
}

// The lock expires on a replica that the Sentinels can promote at any time.
func TestStalledLinkUnderSentinelRenewsNothing(t *testing.T) {
	t.Parallel()
	r := partitionable(t)
	s := storeVia(t, r.Sentinels[0].Addr(), r.Sentinels[1].Addr(), r.Sentinels[2].Addr())
	held := acquire(t, s, "held")
	stallLink(r.Nodes[0], r.Nodes[1])
	wantNoRenewal(t, s, held)
}

func TestMasterThatIsCutOffFromItsClusterRenewsNothing(t *testing.T) {
	t.Parallel()
	for name, reachesMasters := range map[string]bool{"from all nodes": false, "from its replica": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := servertest.Cluster(t, servertest.ClusterConfig{NodeTimeout: 15 * time.Second, Redis: servertest.RedisConfig{Partitionable: true}})
			s := clusterStore(t, cluster, Options{Prefix: "{lock}:"}) // one master has every name
			master := cluster.Master("lock")
			acquire(t, s, "stream") // a replica can acknowledge only a stream that has begun
			eventually(t, "the replica", func() bool { return len(replicationOf(t, master).Working()) == 1 })
			expireSurvey(s)
			held := acquire(t, s, "held")

			staysInReach := func(node *servertest.RedisServer) bool {
				return node == master || (reachesMasters && !replicationOf(t, node).IsReplica)
			}
			stallLink(master, slices.DeleteFunc(slices.Clone(cluster.Nodes), staysInReach)...)
			wantNoRenewal(t, s, held)
		})
	}
}
