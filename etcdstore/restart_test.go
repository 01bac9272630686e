//go:build unix

package etcdstore

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/lease"
)

// A restored cluster restarts its leases, and may be in the same term as the original.
func TestRestoreDoesNotReviveSeal(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	s, c := newStore(t, newClient(t, addrs...)), claim(long)
	join(t, s, "n", c, lease.Held)
	_, err := s.Leave(testContext(t), "n", c.ID, 0, lease.Seal{For: long})
	check(t, err)
	shiftSeal(t, s.client, "n", -time.Hour)
	restored := hookedStore(t, addrs, func(_ context.Context, _, reply any, send func() error) error {
		err := send()
		if resp, ok := reply.(*pb.LeaseTimeToLiveResponse); ok && err == nil {
			resp.Header.ClusterId++
		}
		return err
	})
	join(t, restored, "n", claim(long), lease.Held)
}

func TestRestoreDoesNotReviveReservation(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	s, c := newStore(t, newClient(t, addrs...)), claim(long)
	c.Owner.Command = lease.ReservationCommand
	endIn(t, s, "n", c, join(t, s, "n", c, lease.Held).Ticket, -time.Second)
	restored := hookedStore(t, addrs, func(_ context.Context, _, reply any, send func() error) error {
		err := send()
		if resp, ok := reply.(interface{ GetHeader() *pb.ResponseHeader }); ok && err == nil {
			resp.GetHeader().ClusterId++
		}
		return err
	})
	join(t, restored, "n", claim(long), lease.Held)
}

// endIn moves the end of a reservation on the clock. Its lease is unaffected.
func endIn(t *testing.T, s *Store, name string, c lease.Claim, ticket uint64, d time.Duration) {
	t.Helper()
	key := recordKey(name, c, ticket)
	var r record
	check(t, json.Unmarshal(getKey(t, s.client, key).Value, &r))
	if r.Until != 0 {
		r.Until = time.Now().Add(d).UnixMicro()
	}
	_, err := s.client.Put(testContext(t), key, encode(r), clientv3.WithIgnoreLease())
	check(t, err)
}

func TestReservationEndsOnTimeAfterRestart(t *testing.T) {
	t.Parallel()
	server := startEtcd(t)
	s := newStore(t, newClient(t, server.Addrs()...))
	reserve := func(name string) (lease.Claim, uint64) {
		c := claim(long)
		c.Owner.Command = lease.ReservationCommand
		return c, join(t, s, name, c, lease.Held).Ticket
	}
	for name, left := range map[string]time.Duration{"ended": -time.Second, "extended": -time.Second, "running": long / 2} {
		c, ticket := reserve(name)
		endIn(t, s, name, c, ticket, left)
		// Until a restart, the clock does not count.
		join(t, s, name, lease.Claim{ID: lease.NewID(), TTL: long, NoWait: true}, lease.Busy)
		if name == "extended" {
			renew(t, s, name, c, ticket, lease.Held)
		}
	}
	ending, ticket := reserve("ending")
	ordinary := claim(long)
	endIn(t, s, "ordinary", ordinary, join(t, s, "ordinary", ordinary, lease.Held).Ticket, -time.Second)

	server.Members[0].Restart()
	s = newStore(t, newClient(t, server.Addrs()...))
	if q := inspect(t, s, "running"); len(q.Claims) != 1 || q.Due().Sub(q.Now) > long/2 {
		t.Errorf("%d claims with %v left, want one with at most %v", len(q.Claims), q.Due().Sub(q.Now), long/2)
	}
	join(t, s, "ended", claim(long), lease.Held)
	for _, name := range []string{"extended", "running", "ordinary"} {
		join(t, s, name, claim(long), lease.Waiting)
	}
	next := claim(long)
	waiting := join(t, s, "ending", next, lease.Waiting)
	endIn(t, s, "ending", ending, ticket, 200*time.Millisecond)
	granted(t, s, "ending", next, waiting)
}

// Older releases renew the lease that the record names, and would leave its end unchanged.
func TestReservationRecordNamesNoLease(t *testing.T) {
	c := newStoredClaim(lease.Entry{Claim: lease.Claim{ID: lease.NewID(), TTL: long, Owner: lease.Owner{Command: lease.ReservationCommand}}},
		claimLeases{grant: grant{id: 7}})
	var r record
	check(t, json.Unmarshal(c.putRecord("n").ValueBytes(), &r))
	if r.Lease != 0 || r.Until == 0 {
		t.Errorf("the record has lease %d and end %d, want only an end", r.Lease, r.Until)
	}
}
