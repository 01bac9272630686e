//go:build unix

package etcdstore

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestExpiredClaimStaysExpiredAfterLeaderChange(t *testing.T) {
	t.Parallel()
	server := startEtcd(t)
	client := newClient(t, server.Addrs()...)
	s := newStore(t, client)
	first, second := claim(long), claim(long)
	held := join(t, s, "n", first, lease.Held)
	next := join(t, s, "n", second, lease.Waiting)
	expireKey(t, client, recordKey("n", first, held.Ticket)+aliveKind)
	renew(t, s, "n", second, next.Ticket, lease.Held)
	server.Members[0].Restart()
	renew(t, newStore(t, newClient(t, server.Addrs()...)), "n", first, held.Ticket, lease.Gone)
}

// The holder's lease ends after a leader change, and the next client arrives some time later.
func TestGracePeriodCountsFromLastRenewal(t *testing.T) {
	t.Parallel()
	const ttl = 6 * time.Minute
	cases := map[string]struct {
		idle    time.Duration
		deposed bool
		want    lease.State
	}{
		"within two TTLs":              {idle: ttl + time.Minute, want: lease.Busy},
		"after two TTLs":               {idle: 2*ttl + time.Minute, want: lease.Held},
		"reported by a deposed leader": {idle: 2*ttl + time.Minute, deposed: true, want: lease.Busy},
	}
	server := startEtcd(t)
	s, keys := newStore(t, newClient(t, server.Addrs()...)), make(map[string]string)
	for name := range cases {
		c := claim(ttl)
		keys[name] = recordKey(name, c, join(t, s, name, c, lease.Held).Ticket) + aliveKind
	}
	server.Members[0].Restart()
	for name, tc := range cases {
		later := hookedStore(t, server.Addrs(), func(_ context.Context, _, reply any, send func() error) error {
			err := send()
			if resp, ok := reply.(*pb.LeaseTimeToLiveResponse); ok && err == nil {
				resp.TTL = resp.GrantedTTL - int64(tc.idle.Seconds())
				if tc.deposed {
					resp.Header.RaftTerm--
				}
			}
			return err
		})
		expireKey(t, later.client, keys[name])
		join(t, later, name, lease.Claim{ID: lease.NewID(), TTL: long, NoWait: true}, tc.want)
	}
}

func TestAbandonedHoldsAreDropped(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, startEtcd(t).Addrs()...))
	defer s.Notify(func(driver.Notice) {})()
	join(t, s, "n", claim(minTTL), lease.Held)
	servertest.Eventually(t, servertest.Patience, "the claim and its watch to be dropped", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.own)+len(s.watches) == 0
	})
}
