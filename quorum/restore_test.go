package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// blockRestore returns a hold whose restore has begun on a server that has another claim for d.
func blockRestore(t *testing.T, d time.Duration) (s *quorum.Store, hold driver.Ref, blocked *node) {
	t.Helper()
	nodes := cluster(3)
	s, blocked = newQuorum(t, nodes), nodes[0]
	c := lease.Claim{ID: lease.NewID(), TTL: 30 * time.Second, NoWait: true}
	st, err := s.Join(t.Context(), "x", c)
	if err != nil || st.State != lease.Held {
		t.Fatal(st, err)
	}
	hold = driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: c.TTL}
	synctest.Wait()
	blocked.wipe()
	if st, err := blocked.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: d, NoWait: true}); err != nil || st.State != lease.Held {
		t.Fatal(st, err)
	}
	for range 2 { // the first renewal can succeed before the blocked server responds
		if out := s.Renew(t.Context(), []driver.Ref{hold})[0]; out.State != lease.Held {
			t.Fatal(out)
		}
		synctest.Wait()
	}
	return s, hold, blocked
}

// Hazard: Waiters keep a lost Redlock copy from being restored.
// Safeguard: The holder retries between their polls.
func TestRestoreOutlastsAttemptOfWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, blocked := blockRestore(t, 200*time.Millisecond)
		time.Sleep(time.Second)
		if blocked.holds(t, "x") != 1 {
			t.Error("the hold was not restored")
		}
	})
}

func TestBlockedRestoreGivesUpUntilNextRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, blocked := blockRestore(t, 5*time.Second)
		time.Sleep(10 * time.Second)
		if blocked.holds(t, "x") != 0 {
			t.Error("the restore was still being retried after 5 s")
		}
	})
}

func TestReleaseEndsBlockedRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, hold, blocked := blockRestore(t, 200*time.Millisecond)
		if _, err := s.Leave(t.Context(), hold.Name, hold.Token.ID, hold.Token.Ticket, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		blocked.set(func(n *node) { n.calls = 0 })
		time.Sleep(time.Second)
		blocked.set(func(n *node) {
			if n.calls != 0 {
				t.Errorf("the server received %d calls after the release", n.calls)
			}
		})
	})
}
