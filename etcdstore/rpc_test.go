//go:build unix

package etcdstore

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// One endpoint is a member without a leader. The other is a separate single-member cluster, so no
// election can disturb the test.
func TestMemberWithoutLeaderIsSkipped(t *testing.T) {
	t.Parallel()
	broken := servertest.Etcd(t, servertest.EtcdConfig{Members: 2, PeerProxy: true, Args: []string{"--heartbeat-interval=50", "--election-timeout=500"}})
	isolated := broken.Follower()
	isolated.Isolate()
	servertest.Eventually(t, servertest.Patience, "the member to lose its leader", func() bool {
		has, err := isolated.Metric("etcd_server_has_leader")
		return err == nil && has == 0
	})
	s := newStore(t, newClient(t, isolated.Addr(), startEtcd(t).Addrs()[0]))
	for range 3 {
		first, second := claim(long), claim(long)
		held := join(t, s, "n", first, lease.Held)
		next := join(t, s, "n", second, lease.Waiting)
		renew(t, s, "n", first, held.Ticket, lease.Held)
		leave(t, s, "n", first, lease.Held)
		granted(t, s, "n", second, next)
		leave(t, s, "n", second, lease.Held)
	}
}

func TestRenewalSurvivesHangingRequest(t *testing.T) {
	t.Parallel()
	var hang atomic.Bool
	s := hookedStore(t, startEtcd(t).Addrs(), func(ctx context.Context, _, _ any, send func() error) error {
		if hang.Swap(false) {
			<-ctx.Done()
		}
		return send()
	})
	c := claim(long)
	ticket := join(t, s, "n", c, lease.Held).Ticket
	hang.Store(true)
	renew(t, s, "n", c, ticket, lease.Held)
}
