package redlatch_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// startWaiters queues n goroutines for the lock in order and returns a channel of their holds.
func startWaiters(t *testing.T, l *redlatch.Locker, n int, o redlatch.Options) <-chan *redlatch.Held {
	t.Helper()
	got := make(chan *redlatch.Held, n)
	for range n {
		go func() {
			held, err := l.Lock(context.WithoutCancel(t.Context()), "x", o)
			if err != nil {
				t.Error(err)
			}
			got <- held
		}()
		synctest.Wait()
	}
	return got
}

// mustBeIdle checks that the store has no state for the lock.
func mustBeIdle(t *testing.T, l *redlatch.Locker, name string) {
	t.Helper()
	q, err := l.Inspect(t.Context(), name)
	if err != nil || !q.Idle() {
		t.Errorf("%d claims are left, %v", len(q.Claims), err)
	}
}

func TestGoroutinesHandOffTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		fence := first.Fence()
		got := startWaiters(t, a, 50, redlatch.Options{})
		if q, err := b.Inspect(t.Context(), "x"); err != nil || len(q.Waiters()) != 1 {
			t.Errorf("%d claims wait in the store for 50 goroutines, %v", len(q.Waiters()), err)
		}
		joins := m.joins.Load()
		mustUnlock(t, first)
		for range 50 {
			held := <-got
			if held.Fence() <= fence {
				t.Errorf("fence %d after %d", held.Fence(), fence)
			}
			fence = held.Fence()
			if _, err := b.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
				t.Errorf("another process: %v", err)
			}
			mustUnlock(t, held)
			if held.Context().Err() == nil {
				t.Error("the context was not canceled by the handoff")
			}
		}
		if n := m.joins.Load() - joins; n > 5 {
			t.Errorf("%d calls for 50 holds", n)
		}
		mustBeIdle(t, b, "x")
	})
}

// Other processes wait for at most one turn plus its last hold.
func TestTurnIsTimeLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		var all sync.WaitGroup
		use := func(l *redlatch.Locker) (waited time.Duration) {
			began := time.Now()
			held := mustLock(t, l, "x", redlatch.Options{})
			waited = time.Since(began)
			time.Sleep(time.Millisecond)
			mustUnlock(t, held)
			return waited
		}
		for range 30 {
			all.Go(func() { use(a) })
		}
		synctest.Wait()
		all.Go(func() {
			if waited := use(b); waited > 12*time.Millisecond {
				t.Errorf("the other process waited for %v", waited)
			}
		})
		synctest.Wait()
		mustUnlock(t, first)
		all.Wait()
	})
}

// The lock stays in the process while its shared claim is next in the store. Another process
// precedes all later requests, except for those of the current turn.
func TestHandoffContinuesWhileTheQueueIsNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		var all sync.WaitGroup
		var before atomic.Int64
		claims := make(map[string]bool)
		use := func(l *redlatch.Locker, then func()) {
			all.Go(func() {
				held := mustLock(t, l, "x", redlatch.Options{})
				q, err := m.Inspect(t.Context(), "x")
				if err != nil {
					t.Error(err)
				}
				claims[q.Holders()[0].ID] = true
				then()
				time.Sleep(time.Millisecond)
				mustUnlock(t, held)
			})
			time.Sleep(time.Millisecond) // give each a distinct arrival time
		}
		for range 100 {
			use(a, func() { before.Add(1) })
		}
		use(b, func() {
			if n := before.Load(); n < 90 || n > 125 {
				t.Errorf("%d holds preceded the other process, which arrived after 100 goroutines", n)
			}
			if len(claims) > 3 {
				t.Errorf("the holds used %d claims", len(claims))
			}
		})
		for range 100 {
			use(a, func() { before.Add(1) })
		}
		mustUnlock(t, first)
		all.Wait()
	})
}

// A process may overtake an earlier waiter only for the rest of a turn.
func TestABusyProcessGetsItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for _, goroutines := range []int{40, 1, 1, 1} {
			l := locker(t, store, redlatch.Config{})
			for range goroutines {
				all.Go(func() {
					for {
						held, err := l.Lock(ctx, "x", redlatch.Options{MaxWait: 1500 * time.Millisecond}) // 43 holds take 860 ms
						if ctx.Err() != nil {
							if held != nil {
								mustUnlock(t, held)
							}
							return
						}
						if err != nil {
							t.Errorf("one of %d goroutines: %v", goroutines, err)
							cancel()
							return
						}
						time.Sleep(20 * time.Millisecond)
						mustUnlock(t, held)
					}
				})
			}
		}
		time.Sleep(time.Minute)
		cancel()
		all.Wait()
	})
}

func TestLossUnblocksTheLocalQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		got := startWaiters(t, a, 2, redlatch.Options{})
		mustUnlock(t, first)
		lost := <-got
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Now: true}); err != nil {
			t.Fatal(err)
		}
		held := <-got // although the previous holder has not released
		if loss := awaitLoss(t, lost); loss.Why != lease.Broken {
			t.Errorf("wrong loss: %v", &loss)
		}
		mustBe(t, lost.Unlock(), redlatch.ErrLost)
		if !held.Valid() {
			t.Error("the late release ended the next hold")
		}
		mustUnlock(t, held)
		mustBeIdle(t, b, "x")
	})
}

// A failover can lose a hold without notice, and a handoff makes no call to the store.
func TestLossIsDetectedWithinATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		a, b := locker(t, store, redlatch.Config{}), locker(t, store, redlatch.Config{})
		first := mustLock(t, a, "x", redlatch.Options{})
		got := startWaiters(t, a, 2, redlatch.Options{})
		mustUnlock(t, first)
		one := <-got
		synctest.Wait() // until the next claim is in the store
		q, err := b.Inspect(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		other := make(chan *redlatch.Held)
		go func() { other <- mustLock(t, b, "x", redlatch.Options{}) }()
		synctest.Wait()
		for _, e := range q.Claims { // remove both the holder and the claim behind it
			if _, err := store.Leave(t.Context(), "x", e.ID, 0, lease.Seal{For: time.Millisecond}); err != nil {
				t.Fatal(err)
			}
		}
		held := <-other
		mustUnlock(t, one)
		began, two := time.Now(), <-got
		if loss := awaitLoss(t, two); loss.Why != lease.Taken || time.Since(began) > 20*time.Millisecond {
			t.Errorf("lost after %v: %v", time.Since(began), &loss)
		}
		mustBe(t, two.Unlock(), redlatch.ErrLost)
		mustUnlock(t, held)
	})
}

// All holds of a turn have one value in the store, but one hold's token must not be valid for the
// next.
func TestTokenIsValidForOneHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		got := startWaiters(t, a, 3, redlatch.Options{})
		mustUnlock(t, first)

		one := <-got
		mustUnlock(t, one)
		two := <-got
		mustBe(t, b.Release(t.Context(), "x", one.Token()), redlatch.ErrHeld)
		if q, err := b.Inspect(t.Context(), "x"); err != nil || len(q.Holders()) != 1 {
			t.Errorf("a released hold's token released the next hold: %v", err)
		}

		proof := tokenOf(t, two)
		mustUnlock(t, two)
		three := <-got
		if tokenOf(t, three).ID == proof.ID {
			t.Error("two holds have the same token")
		}
		mustUnlock(t, three)
	})
}

// A canceled waiter does not cost the others their place, and the last one withdraws the claim.
func TestLocalWaitersCancelIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, b, "x", redlatch.Options{})
		before := make(chan error)
		ask := func(wait time.Duration) {
			go func() {
				_, err := a.Lock(t.Context(), "x", redlatch.Options{MaxWait: wait})
				before <- err
			}()
			synctest.Wait()
		}
		for _, wait := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second} {
			ask(wait)
		}
		for range 3 {
			err := <-before
			var by *redlatch.HeldError
			if !errors.As(err, &by) || by.Holder == nil || by.Holder.Owner.Name != "bob" || by.Waited == 0 {
				t.Errorf("%+v", err)
			}
		}
		q, err := b.Inspect(t.Context(), "x")
		if err != nil || len(q.Waiters()) != 0 {
			t.Errorf("%d claims still wait, %v", len(q.Waiters()), err)
		}
		mustUnlock(t, held)
		mustBeIdle(t, b, "x")
	})
}

// The last release also withdraws the lingering shared claim.
func TestTheLastReleaseLeavesNothing(t *testing.T) {
	for _, hold := range []time.Duration{0, 5 * time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := pair(t)
			first := mustLock(t, a, "x", redlatch.Options{})
			got := startWaiters(t, a, 2, redlatch.Options{})
			mustUnlock(t, first)
			mustUnlock(t, <-got)
			last := <-got
			time.Sleep(hold)
			if q, err := b.Inspect(t.Context(), "x"); hold > time.Second && len(q.Waiters()) > 0 {
				t.Errorf("%d claims remain without a waiter, error %v", len(q.Waiters()), err)
			}
			mustUnlock(t, last)
			mustUnlock(t, must(b.TryLock(t.Context(), "x", redlatch.Options{})))
		})
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestLocalWaitersReceiveStoreErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		m.set(func(m *faultyStore) { m.down = true })
		errs := make(chan error)
		for range 3 {
			go func() { _, err := a.Lock(t.Context(), "x", redlatch.Options{}); errs <- err }()
		}
		for range 3 {
			err := <-errs
			mustBe(t, err, redlatch.ErrUnavailable)
			mustNotBe(t, err, redlatch.ErrHeld)
		}
		m.set(func(m *faultyStore) { m.down = false })
		mustUnlock(t, held)
	})
}

func TestCloseFailsLocalWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		mustLock(t, a, "x", redlatch.Options{})
		errs := make(chan error)
		for range 3 {
			go func() { _, err := a.Lock(t.Context(), "x", redlatch.Options{}); errs <- err }()
		}
		synctest.Wait()
		closed := make(chan error)
		go func() { closed <- a.Close(t.Context()) }()
		for range 3 {
			mustBe(t, <-errs, redlatch.ErrClosed)
		}
		if err := <-closed; err != nil {
			t.Error(err)
		}
		mustBeIdle(t, b, "x")
	})
}

// A hold uses the options of its own Lock call, not the previous hold's.
func TestHandedOffHoldHasItsOwnOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		got := startWaiters(t, a, 1, redlatch.Options{})
		type key struct{}
		bounded := make(chan *redlatch.Held)
		go func() {
			ctx := context.WithValue(t.Context(), key{}, "its own")
			bounded <- must(a.Lock(ctx, "x", redlatch.Options{MaxHold: time.Minute}))
		}()
		synctest.Wait()
		mustUnlock(t, first)
		mustUnlock(t, <-got)
		held := <-bounded
		if held.Context().Value(key{}) != "its own" {
			t.Error("the context lacks the caller's values")
		}
		began := time.Now()
		if loss := awaitLoss(t, held); loss.Why != lease.HeldTooLong || time.Since(began) != time.Minute {
			t.Errorf("lost after %v: %v", time.Since(began), &loss)
		}
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}
