package etcdstore

import (
	"maps"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestBlockers(t *testing.T) {
	var entries []lease.Entry
	for _, c := range []lease.Claim{{ID: "holder"}, {ID: "first"}, {ID: "second"}, {ID: "reader", Mode: lease.Shared}} {
		entries = append(entries, lease.Entry{Claim: c})
	}
	for waiter, want := range map[string]map[string]bool{
		"first":  {"holder": true, "first": true},
		"second": {"first": true, "second": true},
		"reader": nil,
	} {
		if got := blockers(entries, map[string]int{waiter: 1}); !maps.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("blockers of %s: %v, want %v", waiter, got, want)
		}
	}
}

// A wait's recheck has no revision. Its result becomes the caller's error, which names the holder's
// remaining time.
func TestWaitWithoutARevisionReadsAtOnce(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	join(t, newStore(t, newClient(t, addrs...)), "x", claim(long), lease.Held)
	client := newClient(t, addrs...)
	watcher := client.Watcher
	client.Watcher = &scriptedWatcher{}
	t.Cleanup(func() { client.Watcher = watcher }) // after the Store closes, and before the client does
	s := newStore(t, client)
	c := claim(long)
	join(t, s, "x", c, lease.Waiting)

	// The watch never starts, so a Wait that waits for it takes at least the interval.
	servertest.Eventually(t, servertest.Patience, "a Wait that does not wait for the watch", func() bool {
		start := time.Now()
		st, err := s.Wait(t.Context(), "x", c.ID, 0)
		if err != nil || st.State != lease.Waiting || st.Left < long/2 {
			t.Fatalf("Wait = %v with %v left, %v", st.State, st.Left, err)
		}
		return time.Since(start) < unwatchedPollInterval
	})
}
