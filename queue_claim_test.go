package redlatch_test

import (
	"context"
	"errors"
	"slices"
	"sync"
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

// window is the number of own claims, and of shared claims, that a Locker has for a small semaphore.
// redisWindow applies to a store whose claims do not share a record.
const window, redisWindow = 4, 16

// startFailing starts n acquisitions in order. The function that it returns waits for their errors.
func startFailing(ctx context.Context, l *redlatch.Locker, n int, o redlatch.Options) (wait func() []error) {
	errs := make([]error, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { _, errs[i] = l.Lock(ctx, "x", o) })
		synctest.Wait()
	}
	return func() []error {
		calls.Wait()
		return errs
	}
}

func storedWaiters(t *testing.T, l *redlatch.Locker) int {
	t.Helper()
	synctest.Wait()
	q, err := l.Inspect(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	return len(q.Waiters())
}

func TestSemaphoreClaimsAreBounded(t *testing.T) {
	for _, test := range []struct {
		slots, weight   int
		onRedis         bool
		atFirst, atMost int
	}{
		{1, 0, true, 2 * redisWindow, 2 * redisWindow}, {20, 0, true, 80, 80}, {20, 1, true, 80, 80}, {1000, 50, true, 80, 80},
		{1, 0, false, 2 * window, 2 * window},
		{20, 0, false, 2 * window, 20 + 1 + window}, // a hold counts until its release returns, and its successor's can begin sooner
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b, m := pair(t)
			if test.onRedis {
				m.Store = finalStore{Store: m.Store}
				a = locker(t, m, redlatch.Config{})
			}
			const n = 200
			first := mustLock(t, b, "x", redlatch.Options{Slots: test.slots, Weight: test.slots})
			got := startWaiters(t, a, n, redlatch.Options{Slots: test.slots, Weight: test.weight})
			if stored := storedWaiters(t, b); stored != test.atFirst {
				t.Errorf("%+v: %d claims wait in the store for %d goroutines", test, stored, n)
			}
			mustUnlock(t, first)
			for range n {
				held := <-got
				if stored := storedWaiters(t, b); stored > test.atMost {
					t.Fatalf("%+v: %d claims wait in the store", test, stored)
				}
				mustUnlock(t, held)
			}
			if joins := m.joins.Load(); joins != n {
				t.Errorf("%+v: %d joins for %d holds", test, joins, n)
			}
			mustBeIdle(t, b, "x")
		})
	}
}

// With a fixed window, the last of these calls would wait for 25 round trips.
func TestWindowGrowsWithTheHoldsWhileSlotsAreFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, roundTrip = 25 * window, 10 * ms
		l := locker(t, &faultyStore{Store: memstore.New(), late: roundTrip}, redlatch.Config{})
		all := mustLock(t, l, "x", redlatch.Options{Slots: callers, Weight: callers})
		var calls sync.WaitGroup
		for range callers {
			calls.Go(func() {
				_, err := l.Lock(t.Context(), "x", redlatch.Options{Slots: callers})
				mustBe(t, err, nil)
			})
			time.Sleep(roundTrip)
		}
		mustUnlock(t, all)
		start := time.Now()
		calls.Wait()
		if took := time.Since(start); took > 6*roundTrip {
			t.Errorf("%d free slots were filled after %v", callers, took)
		}
	})
}

func TestBurstFillsFreeSlotsAtOnce(t *testing.T) {
	for _, wasFull := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const callers, roundTrip = 25 * window, 500 * ms
			l := locker(t, &faultyStore{Store: memstore.New(), late: roundTrip}, redlatch.Config{})
			o := redlatch.Options{Slots: callers + 1, MaxWait: 3 * roundTrip}
			if wasFull {
				all := mustLock(t, l, "x", redlatch.Options{Slots: o.Slots, Weight: o.Slots})
				got := startWaiters(t, l, 1, redlatch.Options{Slots: o.Slots})
				time.Sleep(2 * roundTrip)
				mustUnlock(t, all)
				<-got
			}
			var calls sync.WaitGroup
			for range callers {
				calls.Go(func() {
					_, err := l.Lock(t.Context(), "x", o)
					mustBe(t, err, nil)
				})
			}
			calls.Wait()
		})
	}
}

// takeTurns starts n goroutines that each hold the semaphore for a second, and sends their labels.
func takeTurns(t *testing.T, l *redlatch.Locker, o redlatch.Options, first, n int, order chan<- int) {
	t.Helper()
	for i := range n {
		go func() {
			err := l.Do(t.Context(), "x", o, func(context.Context, *redlatch.Held) error {
				time.Sleep(time.Second)
				order <- first + i
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
	}
}

func receive(order <-chan int, n int) (all []int) {
	for range n {
		all = append(all, <-order)
	}
	synctest.Wait()
	return all
}

func TestFewSemaphoreWaitersKeepArrivalOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		order := make(chan int)
		for i := range 2 * window {
			takeTurns(t, a, redlatch.Options{Slots: 1}, 2*i, 1, order)
			takeTurns(t, b, redlatch.Options{Slots: 1}, 2*i+1, 1, order)
		}
		if got := receive(order, 4*window); !slices.IsSorted(got) {
			t.Errorf("acquired in the order %v", got)
		}
	})
}

func TestSemaphoreBacklogsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		const n = 150
		order := make(chan int)
		takeTurns(t, a, redlatch.Options{Slots: 1}, 0, n, order)
		takeTurns(t, b, redlatch.Options{Slots: 1}, n, n, order)
		const stored = 1 + 2*(1+window) // the holder and the claims that the first Locker has queued
		var served [2]int
		for _, i := range receive(order, 2*n) {
			if i%n != served[i/n] {
				t.Fatalf("waiter %d of Locker %d acquired after %d others", i%n, i/n, served[i/n])
			}
			if served[i/n]++; max(served[0]-served[1], served[1]-served[0]) > stored {
				t.Fatalf("one Locker is starved: the two have had %v holds", served)
			}
		}
	})
}

// The first Locker begins with every slot.
func TestSemaphoreBacklogsApproachEqualShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slots, callers = 20, 60
		a, b, _ := pair(t)
		ctx, cancel := context.WithCancel(t.Context())
		var served [2]atomic.Int64
		var work sync.WaitGroup
		for i, l := range []*redlatch.Locker{a, b} {
			for caller := range callers {
				work.Go(func() {
					for ctx.Err() == nil {
						_ = l.Do(ctx, "x", redlatch.Options{Slots: slots}, func(context.Context, *redlatch.Held) error {
							served[i].Add(1)
							time.Sleep(time.Second + time.Duration(caller)*7*ms)
							return nil
						})
					}
				})
			}
			synctest.Wait()
		}
		time.Sleep(40 * time.Second)
		served[0].Store(0)
		served[1].Store(0)
		time.Sleep(20 * time.Second)
		cancel()
		work.Wait()
		if first, second := served[0].Load(), served[1].Load(); first > 2*second {
			t.Errorf("the two Lockers have had %d and %d holds", first, second)
		}
	})
}

func TestHeavyWaiterIsNotStarvedByBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		const n = 100
		order := make(chan int)
		takeTurns(t, a, redlatch.Options{Slots: 4}, 0, n, order)
		takeTurns(t, a, redlatch.Options{Slots: 4, Weight: 4}, n, 1, order)
		const stored = 4 + 2*(4+window) // the holders and the queued claims
		if at := slices.Index(receive(order, n+1), n); at != stored {
			t.Errorf("acquired after %d others, want the %d that were in the store", at, stored)
		}
	})
}

func TestSemaphoreBacklogEnds(t *testing.T) {
	const n = 3 * window
	for name, test := range map[string]struct {
		maxWait time.Duration
		end     func(l *redlatch.Locker, cancel func())
		want    error
	}{
		"MaxWait":  {time.Second, func(*redlatch.Locker, func()) {}, redlatch.ErrHeld},
		"canceled": {0, func(_ *redlatch.Locker, cancel func()) { cancel() }, context.Canceled},
		"Close":    {0, func(l *redlatch.Locker, _ func()) { _ = l.Close(context.Background()) }, redlatch.ErrClosed},
		"Shutdown": {0, func(l *redlatch.Locker, _ func()) { _ = l.Shutdown(context.Background()) }, redlatch.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				mustLock(t, b, "x", redlatch.Options{Slots: 1})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				start := time.Now()
				wait := startFailing(ctx, a, n, redlatch.Options{Slots: 1, MaxWait: test.maxWait})
				test.end(a, cancel)
				for i, err := range wait() {
					held, isHeld := errors.AsType[*redlatch.HeldError](err)
					if !errors.Is(err, test.want) || isHeld && (held.Holder == nil || held.Holder.Owner.Name != "bob") {
						t.Errorf("waiter %d: %v, want %v", i, err, test.want)
					}
				}
				if took, left := time.Since(start), storedWaiters(t, b); took != test.maxWait || left != 0 {
					t.Errorf("took %v and left %d claims", took, left)
				}
			})
		})
	}
}

func TestSemaphoreBacklogLearnsOfOutageAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		m.set(func(m *faultyStore) { m.hung = true })
		start := time.Now()
		for i, err := range startFailing(t.Context(), a, 10*window, redlatch.Options{Slots: 1})() {
			if !errors.Is(err, redlatch.ErrUnavailable) {
				t.Errorf("waiter %d: %v", i, err)
			}
		}
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the last waiter failed after %v, want about one timeout", took)
		}
		m.set(func(m *faultyStore) { m.hung = false })
	})
}

func TestOneFailedCallFailsOneSemaphoreWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		const n = 5 * window
		var joins, failures atomic.Int64
		m.set(func(m *faultyStore) {
			m.before = func(_ context.Context, verb string) {
				m.set(func(m *faultyStore) { m.down = verb == "join" && joins.Add(1) == 3*window })
			}
		})
		var calls sync.WaitGroup
		for range n {
			calls.Go(func() {
				if a.Do(t.Context(), "x", redlatch.Options{Slots: 1}, func(context.Context, *redlatch.Held) error {
					time.Sleep(time.Millisecond)
					return nil
				}) != nil {
					failures.Add(1)
				}
			})
		}
		calls.Wait()
		if failures.Load() != 1 {
			t.Errorf("%d waiters failed, want 1", failures.Load())
		}
	})
}

func TestRequestsThatBypassSemaphoreBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		const n = 3 * window
		o := redlatch.Options{Slots: 2, Reentrant: true}
		first := mustLock(t, a, "x", redlatch.Options{Slots: 2, Weight: 2})
		got := startWaiters(t, a, n, o)
		if _, err := a.TryLock(t.Context(), "x", o); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("TryLock: %v", err)
		}
		if _, err := a.Lock(t.Context(), "x", redlatch.Options{Slots: 3}); !errors.Is(err, redlatch.ErrConflict) {
			t.Errorf("another size: %v", err)
		}
		if _, err := a.Lock(t.Context(), "x", redlatch.Options{Slots: 2, Weight: -1}); !errors.Is(err, redlatch.ErrInvalid) {
			t.Errorf("a negative weight: %v", err)
		}
		mustUnlock(t, first)
		for range n {
			held := <-got
			inner, err := a.Lock(held.Context(), "x", o)
			if err != nil {
				t.Fatalf("reentry: %v", err)
			}
			mustUnlock(t, inner)
			mustUnlock(t, held)
		}
	})
}

func TestMaxWaitersCountsEverySemaphoreWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 3 * window
		l, o := locker(t, memstore.New(), redlatch.Config{MaxWaiters: n}), redlatch.Options{Slots: 1, MaxWait: time.Minute}
		mustLock(t, l, "x", o)
		wait := startFailing(t.Context(), l, n, o)
		if _, err := l.Lock(t.Context(), "x", o); !errors.Is(err, redlatch.ErrQueueFull) {
			t.Errorf("got %v, want ErrQueueFull", err)
		}
		wait()
	})
}

func TestSemaphoreBacklogReportsPositions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		positions := make(chan int, 3*window)
		l := locker(t, memstore.New(), redlatch.Config{Observer: redlatch.Observer{
			Waiting: func(e redlatch.Event) { positions <- e.Ahead },
		}})
		o := redlatch.Options{Slots: 1, MaxWait: time.Minute}
		mustLock(t, l, "x", o)
		startFailing(t.Context(), l, cap(positions), o)()
		for i := range cap(positions) {
			if ahead := <-positions; ahead != i+1 {
				t.Errorf("waiter %d has %d ahead, want %d", i, ahead, i+1)
			}
		}
	})
}

func TestSemaphoreBacklogWaitsForSeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{HoldAtLeast: time.Minute}))
		for i, err := range startFailing(t.Context(), a, 3*window, redlatch.Options{Slots: 1, MaxWait: time.Second})() {
			if _, sealed := errors.AsType[*redlatch.SealedError](err); !sealed {
				t.Errorf("waiter %d: %v, want a *SealedError", i, err)
			}
		}
	})
}

func TestSemaphoreKeepsNoteAndLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		for _, o := range []redlatch.Options{{Slots: 2, Note: "n"}, {Slots: 2, Labels: map[string]string{"k": "v"}}} {
			err := a.Do(t.Context(), "x", o, func(ctx context.Context, _ *redlatch.Held) error {
				q, err := a.Inspect(ctx, "x")
				if err == nil && (q.Claims[0].Owner.Note != o.Note || q.Claims[0].Owner.Labels["k"] != o.Labels["k"]) {
					t.Errorf("owner = %+v for %+v", q.Claims[0].Owner, o)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
