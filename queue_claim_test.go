package redlatch_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/memstore"
)

// onJoin returns a store that passes each Join to hook, with its number. The first is 1.
func onJoin(store driver.Store, hook func(ctx context.Context, n int64, send func() error) error) driver.Store {
	var joins atomic.Int64
	return hookstore.New(store, func(ctx context.Context, c hookstore.Call) error {
		if c.Method != "Join" {
			return c.Send()
		}
		return hook(ctx, joins.Add(1), c.Send)
	})
}

// The store has been silent for long, which sends only brief waits past the queue.
func TestPatientWaitersShareOneJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		mustLock(t, b, "x", redlatch.Options{})
		for range 5 {
			startLock(t.Context(), a, redlatch.Options{})
			time.Sleep(2 * time.Second)
		}
		if joins := m.joins.Load(); joins != 2 {
			t.Errorf("%d joins, want the first waiter's claim and a shared one", joins)
		}
	})
}

// polled has the features of plain Redis.
type polled struct{ driver.Store }

func (s polled) Features() driver.Features {
	f := s.Store.Features()
	f.FIFO = false
	return f
}

func TestRequestsThatShareNoClaim(t *testing.T) {
	for name, tt := range map[string]struct {
		store  driver.Store
		config redlatch.Config
		o      redlatch.Options
	}{
		"a brief wait in a store with cheap joins": {store: polled{memstore.New()}, o: redlatch.Options{MaxWait: 50 * ms}},
		"MaxWaiters":  {store: memstore.New(), config: redlatch.Config{MaxWaiters: 9}},
		"MaxAttempts": {store: memstore.New(), o: redlatch.Options{MaxAttempts: 9}},
		"Shared":      {store: memstore.New(), o: redlatch.Options{Shared: true}},
		"NoRenew":     {store: memstore.New(), o: redlatch.Options{NoRenew: true}},
		"HoldAtLeast": {store: memstore.New(), o: redlatch.Options{HoldAtLeast: time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				other, l := locker(t, tt.store, redlatch.Config{}), locker(t, tt.store, tt.config)
				mustLock(t, other, "x", redlatch.Options{})
				for range 4 {
					startLock(t.Context(), l, tt.o)
				}
				if claims := storedWaiters(t, other); claims != 4 {
					t.Errorf("%d claims for 4 waiters", claims)
				}
			})
		})
	}
}

func TestOnlyRequestsWithEqualTermsShareAClaim(t *testing.T) {
	for name, o := range map[string]redlatch.Options{
		"TTL": {TTL: time.Hour}, "StopMargin": {StopMargin: time.Second}, "RetryFor": {RetryFor: time.Second},
		"Note": {Note: "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				mustLock(t, b, "x", redlatch.Options{})
				for range 4 {
					startLock(t.Context(), a, redlatch.Options{})
					startLock(t.Context(), a, o)
				}
				if claims := storedWaiters(t, b); claims != 4 {
					t.Errorf("%d claims, want a direct and a shared one for each kind of request", claims)
				}
			})
		})
	}
}

func TestGrantThatFindsNoWaiterIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, released := memstore.New(), make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		l := locker(t, onJoin(store, func(_ context.Context, n int64, send func() error) error {
			if n == 1 {
				return send()
			}
			<-released
			defer time.Sleep(ms) // the waiter leaves while the grant is on its way
			defer cancel()
			return send()
		}), redlatch.Config{})
		held := mustLock(t, l, "x", redlatch.Options{})
		waiter := startLock(ctx, l, redlatch.Options{})
		mustUnlock(t, held)
		close(released)
		mustBe(t, (<-waiter).err, context.Canceled)
		mustBeIdle(t, l, "x")
		if n := l.LocalQueues(); n > 0 {
			t.Errorf("%d local queues remain", n)
		}
	})
}

// Of two waiters, one gives up. The claim that is then withdrawn has just been granted, and serves the
// other waiter. The remaining claim is left without one.
func TestClaimIsWithdrawnIfAnotherServesItsWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ownClaims = 2 * window
		o := redlatch.Options{Slots: ownClaims}
		withdrawn := make(chan struct{})
		store := memstore.New()
		l := locker(t, onJoin(store, func(ctx context.Context, n int64, send func() error) error {
			switch n {
			case ownClaims + 2: // granted, but its response arrives only after its withdrawal has begun
				defer func() { <-ctx.Done() }()
				return send()
			case ownClaims + 1:
				defer close(withdrawn)
			}
			<-ctx.Done()
			return ctx.Err()
		}), redlatch.Config{})
		for range ownClaims {
			startLock(t.Context(), l, o)
		}
		served := startLock(t.Context(), l, o)
		ctx, cancel := context.WithCancel(t.Context())
		startLock(ctx, l, o)
		cancel()
		start := time.Now()
		defer mustUnlock(t, (<-served).held)
		if <-withdrawn; time.Since(start) > 0 {
			t.Errorf("the claim remained for %v without a waiter", time.Since(start))
		}
	})
}

func TestNewcomerDoesNotPassASemaphoresLocalWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		o := redlatch.Options{Slots: 1}
		mustLock(t, b, "x", o)
		ctx, cancel := context.WithCancel(t.Context())
		startFailing(ctx, a, window, o)
		startFailing(t.Context(), a, 2*window, o)
		cancel() // so that a claim of its own would be allowed
		before := storedWaiters(t, b)
		startLock(t.Context(), a, o)
		if after := storedWaiters(t, b); after != before {
			t.Errorf("the newcomer sent a claim, although half of the %d earlier waiters have none", 2*window)
		}
	})
}

func TestQueueLastsAsLongAsItsHolder(t *testing.T) {
	for path, predecessors := range holdPaths {
		synctest.Test(t, func(t *testing.T) {
			a, _, _ := pair(t)
			held := holdAfter(t, a, predecessors)
			_, err := a.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Second})
			mustBe(t, err, redlatch.ErrHeld)
			whileHeld := a.LocalQueues()
			mustUnlock(t, held)
			if after := a.LocalQueues(); whileHeld != 1 || after != 0 {
				t.Errorf("%s: %d queues while the lock is held and %d afterward, want 1 and 0", path, whileHeld, after)
			}
		})
	}
}

func TestSemaphoresSharedClaimsLeaveTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 10 * ms
		store, o := memstore.New(), redlatch.Options{Slots: 1}
		other := locker(t, store, redlatch.Config{})
		mustLock(t, other, "x", o)
		l := locker(t, distantStore{Store: store, roundTrip: roundTrip}, redlatch.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		startFailing(ctx, l, 2*window, o)
		time.Sleep(2 * roundTrip)
		cancel()
		time.Sleep(2 * roundTrip)
		if claims := storedWaiters(t, other); claims > 0 {
			t.Errorf("%d claims remain", claims)
		}
	})
}

// Each handoff takes the last waiter, and the next one arrives in time to use the same claim.
func TestClaimLingersForOneTurnAfterEachHandoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		got := startWaiters(t, a, 2, redlatch.Options{})
		for range 2 {
			mustUnlock(t, held)
			held = <-got
		}
		time.Sleep(turnLength / 2)
		next := startLock(t.Context(), a, redlatch.Options{})
		mustUnlock(t, held)
		defer mustUnlock(t, (<-next).held)
		time.Sleep(turnLength - ms)
		before := storedWaiters(t, b)
		time.Sleep(2 * ms)
		if after := storedWaiters(t, b); before != 1 || after != 0 {
			t.Errorf("%d claims wait just before the end of that time and %d after it, want 1 and 0", before, after)
		}
	})
}

func TestLastReleaseWaitsForAClaimThatIsLeaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		startLock(ctx, a, redlatch.Options{})
		m.set(func(m *faultyStore) { m.before = func(context.Context, string) { time.Sleep(withdrawalTime / 2) } })
		cancel()
		synctest.Wait()
		m.set(func(m *faultyStore) { m.before = nil })
		mustUnlock(t, held)
		mustBeIdle(t, b, "x")
	})
}

func TestFailureOfOneOfTwoSharedClaimsFailsOneWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, o := memstore.New(), redlatch.Options{Slots: 1}
		mustLock(t, locker(t, store, redlatch.Config{}), "x", o)
		l := locker(t, onJoin(store, func(_ context.Context, n int64, send func() error) error {
			if n == window+2 {
				return errDown
			}
			return send()
		}), redlatch.Config{})
		startFailing(t.Context(), l, window, o)
		first, second := startLock(t.Context(), l, o), startLock(t.Context(), l, o)
		if failed := len(first) + len(second); failed != 1 {
			t.Errorf("%d waiters failed", failed)
		}
	})
}
