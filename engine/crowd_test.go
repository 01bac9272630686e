package engine

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const (
	crowdTTL       = 5 * time.Second
	crowdRoundTrip = 20 * time.Millisecond
)

// newClient returns a Locker with a Store of its own.
func newClient(t *testing.T, b Backend) *redlatch.Locker {
	locks, err := redlatch.New(newStore(t, b), redlatch.Config{})
	must(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) }) // a waiter may fail to withdraw
	return locks
}

// keepWriting stands for a waiter in a queue beyond the store's capacity. Its claim is always about
// to expire, and it repeats its join with the timeout of a renewal until the test ends. The waiters
// share one claim, which keeps the record small and the test fast.
func keepWriting(t *testing.T, s *Store, c lease.Claim) {
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	work.Go(func() {
		for elapsed.Pause(t.Context(), crowdTTL/12) {
			ctx, cancel := context.WithTimeout(t.Context(), lease.AttemptTimeout(crowdTTL))
			_, _ = s.Join(ctx, name, c)
			cancel()
		}
	})
}

func TestWaitersDoNotStarveHolders(t *testing.T) {
	for title, c := range map[string]struct {
		options          redlatch.Options
		holders, waiters int
		roundTrip        time.Duration // of the holders
	}{
		"exclusive": {holders: 1, waiters: 200, roundTrip: crowdRoundTrip},
		"distant":   {holders: 1, waiters: 40, roundTrip: 5 * crowdRoundTrip},
		"readers":   {options: redlatch.Options{Shared: true}, holders: 5, waiters: 40, roundTrip: crowdRoundTrip},
		"semaphore": {options: redlatch.Options{Slots: 5}, holders: 5, waiters: 40, roundTrip: crowdRoundTrip},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory(0)
				c.options.TTL = crowdTTL
				var holds []*redlatch.Held
				for range c.holders {
					held, err := newClient(t, remote{m, c.roundTrip}).Lock(t.Context(), name, c.options)
					must(t, err)
					holds = append(holds, held)
				}
				waiter := claim(200 * time.Millisecond)
				if c.options.Slots > 0 {
					waiter.Mode, waiter.Slots = lease.Permit, c.options.Slots
				}
				for range c.options.Slots { // otherwise the first release would make every waiter a holder
					next := claim(long)
					next.Mode, next.Slots = waiter.Mode, waiter.Slots
					join(t, newStore(t, m), next, lease.Waiting)
				}
				for range c.waiters {
					keepWriting(t, newStore(t, remote{m, crowdRoundTrip}), waiter)
					time.Sleep(crowdTTL / 4 / time.Duration(c.waiters))
				}
				time.Sleep(crowdTTL)
				for _, held := range holds {
					must(t, held.Unlock())
				}
			})
		})
	}
}

func TestNewHolderPrecedesWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(0)
		near, far := newStore(t, m), newStore(t, remote{m, 5 * crowdRoundTrip})
		first, next := claim(long), claim(long)
		join(t, near, first, lease.Held)
		rev := join(t, far, next, lease.Waiting).Rev
		waiter := claim(200 * time.Millisecond)
		for range 50 {
			keepWriting(t, newStore(t, remote{m, crowdRoundTrip}), waiter)
			time.Sleep(crowdRoundTrip)
		}
		leave(t, near, first, lease.Held)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if st, err := far.Wait(ctx, name, next.ID, rev); err != nil || st.State != lease.Held {
			t.Errorf("Wait = %v, %v; want the grant", st.State, err)
		}
	})
}

// Together, the readers renew more often than the waiter can read and write.
func TestDistantWaiterJoinsBetweenRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const readers = 40
		m := newMemory(0)
		for range readers {
			_, err := newClient(t, remote{m, time.Millisecond}).Lock(t.Context(), name, redlatch.Options{Shared: true})
			must(t, err)
			time.Sleep(redlatch.DefaultTTL / 3 / readers)
		}
		far := newStore(t, remote{m, 300 * time.Millisecond})
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout)
			st, err := far.Join(ctx, name, claim(long))
			cancel()
			if err != nil || st.State != lease.Waiting {
				t.Fatalf("Join = %v, %v; want waiting", st.State, err)
			}
		}
	})
}
