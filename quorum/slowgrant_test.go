package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

// One server is down, and a rival's failed round occupies another. The vote therefore depends on a
// slow server, and takes four of its round trips:
//
//	  0 ms  two servers grant the lock, one of them with a higher ticket than proposed
//	600 ms  the slow server grants it, after two round trips to connect
//	800 ms  the slow server has raised its ticket; 188 ms of trust remain, and a renewal takes 200 ms
func TestSlowVoteDoesNotLoseTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 200 * time.Millisecond
		nodes := cluster(5)
		ahead, occupied, down, slow := nodes[0], nodes[2], nodes[3], nodes[4]
		down.set(func(n *node) { n.state = refuses })
		slow.set(func(n *node) { n.late = 3 * roundTrip })
		time.AfterFunc(roundTrip, func() { slow.set(func(n *node) { n.late = roundTrip }) })
		rival := lease.Claim{ID: lease.NewID(), TTL: time.Second, Fence: uint64(time.Now().Add(time.Millisecond).UnixMicro())}
		for _, n := range []*node{ahead, occupied} {
			if _, err := n.Join(t.Context(), "x", rival); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := ahead.Leave(t.Context(), "x", rival.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}

		began := time.Now()
		held, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: time.Second})
		if took := time.Since(began); err != nil || took < 4*roundTrip {
			t.Fatalf("Lock = %v after %v, want a grant after at least four round trips", err, took)
		}
		time.Sleep(3 * time.Second)
		if err := held.Unlock(); err != nil {
			t.Error(err)
		}
		time.Sleep(roundTrip) // the slow server's calls return
	})
}
