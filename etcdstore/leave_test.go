//go:build unix

package etcdstore

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// shiftSeal moves a stored seal's end, as if its writer's clock had differed by d.
func shiftSeal(t *testing.T, client *clientv3.Client, name string, d time.Duration) {
	t.Helper()
	key := Options{}.Keys(name) + sealKind
	var r sealRecord
	check(t, json.Unmarshal(getKey(t, client, key).Value, &r))
	r.Until += d.Microseconds()
	value, err := json.Marshal(r)
	check(t, err)
	_, err = client.Put(testContext(t), key, string(value), clientv3.WithIgnoreLease())
	check(t, err)
}

func TestSealsWithSkewedClocks(t *testing.T) {
	t.Parallel()
	server := startEtcd(t)
	s := newStore(t, newClient(t, server.Addrs()...))
	for name, by := range map[string]string{"done": "", "taken": "ops"} {
		c := claim(long)
		join(t, s, name, c, lease.Held)
		_, err := s.Leave(testContext(t), name, c.ID, 0, lease.Seal{For: long, Value: name, Victim: lease.NewID(), By: by})
		check(t, err)
		for _, shift := range []time.Duration{time.Hour, -2 * time.Hour} {
			shiftSeal(t, s.client, name, shift)
			if left := inspect(t, s, name).Seal().For; left < long/2 || left > long {
				t.Errorf("seal %q of %v has %v left after a shift of %v", name, long, left, shift)
			}
		}
	}
	server.Members[0].Restart()
	join(t, newStore(t, newClient(t, server.Addrs()...)), "taken", claim(long), lease.Waiting)
}

func TestMarkIsNotExtendedByLeaderChange(t *testing.T) {
	t.Parallel()
	server := startEtcd(t)
	mark := func(want bool) {
		t.Helper()
		locks, err := redlatch.New(newStore(t, newClient(t, server.Addrs()...)), redlatch.Config{OnUnavailable: redlatch.Wait})
		check(t, err)
		if first, err := once.Mark(testContext(t), locks, "n", once.Every(time.Hour)); first != want || err != nil {
			t.Fatalf("Mark = %v, %v, want %v", first, err, want)
		}
		check(t, locks.Close(testContext(t)))
	}
	mark(true)
	server.Members[0].Restart()
	mark(false)
	shiftSeal(t, newClient(t, server.Addrs()...), "n", -time.Hour) // the window ends; the restarted lease does not
	mark(true)
}

// The breaker sees a lease with half of its TTL left. The holder may renew before the break commits.
func TestBreakOutlastsConcurrentRenewal(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	s := newStore(t, newClient(t, addrs...))
	for name, leftAfter := range map[string]time.Duration{"renewed": long, "not renewed": long / 2} {
		c := claim(long)
		join(t, s, name, c, lease.Held)
		var committed atomic.Bool
		breaker := hookedStore(t, addrs, func(_ context.Context, _, reply any, send func() error) error {
			err := send()
			switch resp := reply.(type) {
			case *pb.TxnResponse:
				committed.Store(true)
			case *pb.LeaseTimeToLiveResponse:
				if resp.TTL /= 2; committed.Load() {
					resp.TTL = int64(leftAfter.Seconds())
				}
			}
			return err
		})
		_, err := breaker.Leave(testContext(t), name, c.ID, 0, lease.Seal{For: 1, Victim: c.ID, By: "ops"})
		check(t, err)
		resp, err := s.client.TimeToLive(testContext(t), clientv3.LeaseID(getKey(t, s.client, Options{}.Keys(name)+sealKind).Lease))
		check(t, err)
		if got := time.Duration(resp.GrantedTTL) * time.Second; got < leftAfter || got > leftAfter+time.Second {
			t.Errorf("%s: the seal lasts %v, and the holder's lease %v", name, got, leftAfter)
		}
	}
}

func TestSealWithManyReaders(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, startEtcd(t).Addrs()...))
	const readers = 130
	var c lease.Claim
	for range readers {
		c = lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Shared}
		join(t, s, "n", c, lease.Held)
	}
	join(t, s, "n", claim(long), lease.Waiting)
	_, err := s.Leave(testContext(t), "n", c.ID, 0, lease.Seal{For: long})
	check(t, err)
	if q := inspect(t, s, "n"); !q.Seal().Closed() || len(q.Holders()) != readers-1 {
		t.Errorf("sealed for %v with %d holders, want a seal and %d", q.Seal().For, len(q.Holders()), readers-1)
	}
}

// A job's history replaces a 90-day seal on every run, so unused leases would accumulate.
func TestRemovedSealLeavesNoLease(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, startEtcd(t).Addrs()...))
	c, key := claim(long), claim(long)
	join(t, s, "n", c, lease.Held)
	_, err := s.Leave(testContext(t), "n", c.ID, 0, lease.Seal{For: 24 * time.Hour, Victim: key.ID})
	check(t, err)
	id := clientv3.LeaseID(getKey(t, s.client, s.keyspace("n").seal()).Lease)
	leave(t, s, "n", key, lease.Gone)
	status, err := s.client.TimeToLive(testContext(t), id)
	check(t, err)
	if status.TTL > 0 {
		t.Errorf("the lease of the removed seal lasts for another %d s", status.TTL)
	}
}
