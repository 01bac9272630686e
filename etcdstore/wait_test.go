package etcdstore

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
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
		"reader": {"second": true, "reader": true},
		"holder": nil,
	} {
		if got := blockers(entries, map[string]int{waiter: 1}); !maps.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("blockers of %s: %v, want %v", waiter, got, want)
		}
	}
}

func TestReleaseOfASlotDoesNotWakeADistantWaiter(t *testing.T) {
	var entries []lease.Entry
	for _, id := range []string{"a", "b", "c", "d", "e"} {
		entries = append(entries, lease.Entry{ID: id, Mode: lease.Permit, Slots: 2})
	}
	want := map[string]bool{"c": true, "d": true, "e": true}
	if got := blockers(entries, map[string]int{"e": 1}); !maps.Equal(got, want) {
		t.Errorf("blockers = %v, want %v", got, want)
	}
}

func TestEveryGrantRemovesABlocker(t *testing.T) {
	const seeds, claims, slots = 500, 12, 5
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 0))
		var q lease.Queue
		waiters := make(map[string]int)
		for i := range claims {
			c := lease.Claim{ID: strconv.Itoa(i), Mode: []lease.Mode{lease.Exclusive, lease.Shared}[random.IntN(2)]}
			if isSemaphore := seed%2 == 0; isSemaphore {
				c = lease.Claim{ID: c.ID, Mode: lease.Permit, Slots: slots, Need: 1 + random.IntN(slots)}
			}
			q.Claims = append(q.Claims, lease.Entry{Claim: c})
			if random.IntN(4) == 0 {
				waiters[c.ID] = 1
			}
		}
		watched := blockers(q.Claims, waiters)
		if watchesAll := watched == nil; watchesAll {
			continue
		}
		q.Claims = slices.DeleteFunc(q.Claims, func(e lease.Entry) bool { return !watched[e.ID] })
		for id := range waiters {
			if st := q.Standing(id, time.Now()); st.State != lease.Waiting {
				t.Fatalf("seed %d: claim %s is %v, although no blocker has left", seed, id, st.State)
			}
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
