package redlatch_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

// These tests cover what a waiter in a local queue reports, although it makes no call of its own.

func hang(m *faultyStore) { m.hung = true }

// healAtEnd lets the Lockers of a test close.
func healAtEnd(t *testing.T, m *faultyStore) {
	t.Cleanup(func() { m.set(func(m *faultyStore) { m.hung, m.down = false, false }) })
}

// mustNameHolder checks that err is a HeldError whose holder has the given name.
func mustNameHolder(t *testing.T, err error, name string) {
	t.Helper()
	busy, ok := errors.AsType[*redlatch.HeldError](err)
	if !ok || busy.Holder == nil || busy.Holder.Owner.Name != name {
		t.Errorf("got the error %v, want a HeldError that names %s", err, name)
	}
}

func breakNow(t *testing.T, l *redlatch.Locker) {
	t.Helper()
	if _, err := l.Break(t.Context(), "x", redlatch.BreakOptions{Now: true}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

// holdPaths are the ways in which a process can come to hold the lock.
var holdPaths = map[string]int{"its own claim": 0, "a shared claim": 1, "a handoff": 2}

// holdAfter returns a hold that follows n others of l.
func holdAfter(t *testing.T, l *redlatch.Locker, n int) *redlatch.Held {
	held := mustLock(t, l, "x", redlatch.Options{})
	got := startWaiters(t, l, n, redlatch.Options{})
	for range n {
		mustUnlock(t, held)
		held = <-got
		synctest.Wait()
	}
	time.Sleep(3 * turnLength) // until the turn has ended, and no shared claim remains
	return held
}

func TestWaiterOnAHungStoreReportsWhatItsProcessKnows(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(*redlatch.Held)
		wait      time.Duration
		want      error
	}{
		"a local holder":               {func(*redlatch.Held) {}, 3 * time.Second, redlatch.ErrHeld},
		"a local holder that was lost": {(*redlatch.Held).MarkLost, 300 * ms, redlatch.ErrUnavailable},
		"a hold that has just ended":   {(*redlatch.Held).Abandon, 900 * ms, redlatch.ErrHeld},
		"a hold that ended long ago":   {(*redlatch.Held).Abandon, 1100 * ms, redlatch.ErrUnavailable},
	} {
		for path, predecessors := range holdPaths {
			t.Run(name+"/"+path, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a, _, m := pair(t)
					healAtEnd(t, m)
					held := holdAfter(t, a, predecessors)
					m.set(hang)
					waiter := startLock(t.Context(), a, redlatch.Options{MaxWait: tt.wait})
					tt.meanwhile(held)
					mustBe(t, (<-waiter).err, tt.want)
				})
			})
		}
	}
}

// One claim keeps failing, and the shared claim gets no response.
func TestFailedCallDoesNotShowThatTheLockIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, onJoin(memstore.New(), func(ctx context.Context, n int64, _ func() error) error {
			if n == 2 {
				<-ctx.Done()
			}
			return errDown
		}), redlatch.Config{OnUnavailable: redlatch.Wait})
		startLock(t.Context(), l, redlatch.Options{})
		_, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Second})
		mustBe(t, err, redlatch.ErrUnavailable)
	})
}

func TestWaiterIgnoresAHoldThatEndedBeforeItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		healAtEnd(t, m)
		held := mustLock(t, a, "x", redlatch.Options{})
		m.set(hang)
		startLock(t.Context(), a, redlatch.Options{})
		held.Abandon()
		time.Sleep(ms)
		_, err := a.Lock(t.Context(), "x", redlatch.Options{MaxWait: 200 * ms})
		mustBe(t, err, redlatch.ErrUnavailable)
	})
}

func TestWaiterReportsTheFailureOfItsSharedClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		healAtEnd(t, m)
		o := redlatch.Options{RetryFor: time.Minute, MaxWait: time.Second}
		mustLock(t, a, "x", o)
		m.set(func(m *faultyStore) { m.down = true })
		_, err := a.Lock(t.Context(), "x", o)
		mustBe(t, err, redlatch.ErrUnavailable, errDown)
	})
}

func TestWaiterDoesNotNameAHolderThatALocalOneFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		healAtEnd(t, m)
		first := mustLock(t, b, "x", redlatch.Options{})
		second := startLock(t.Context(), a, redlatch.Options{})
		mustUnlock(t, first)
		held := (<-second).held
		m.set(hang)
		waiter := startLock(t.Context(), a, redlatch.Options{MaxWait: 200 * ms})
		held.Abandon()
		mustNameHolder(t, (<-waiter).err, "alice")
	})
}

func TestLateReleaseOfALostHoldDoesNotHideAnotherProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		lost := mustLock(t, a, "x", redlatch.Options{})
		breakNow(t, b)
		mustLock(t, b, "x", redlatch.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		waiter := startLock(ctx, a, redlatch.Options{})
		mustBe(t, lost.Unlock(), redlatch.ErrLost)
		cancel()
		mustNameHolder(t, (<-waiter).err, "bob")
	})
}

func TestLateReleaseOfALostHoldDoesNotHideTheNextLocalHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		healAtEnd(t, m)
		lost := mustLock(t, a, "x", redlatch.Options{})
		breakNow(t, b)
		mustLock(t, a, "x", redlatch.Options{})
		mustBe(t, lost.Unlock(), redlatch.ErrLost)
		m.set(hang)
		_, err := a.Lock(t.Context(), "x", redlatch.Options{MaxWait: 2 * time.Second})
		mustNameHolder(t, err, "alice")
	})
}

func TestLocalWaitersCountThoseAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead []int
		observer := redlatch.Observer{Waiting: func(e redlatch.Event) { ahead = append(ahead, e.Ahead) }}
		store := memstore.New()
		l, other := locker(t, store, redlatch.Config{Observer: observer}), locker(t, store, redlatch.Config{})
		lost := mustLock(t, l, "x", redlatch.Options{}) // keeps the local queue
		breakNow(t, other)
		mustLock(t, other, "x", redlatch.Options{})
		startLock(t.Context(), other, redlatch.Options{})
		time.Sleep(time.Second)
		startLock(t.Context(), l, redlatch.Options{})
		startLock(t.Context(), l, redlatch.Options{})
		mustBe(t, lost.Unlock(), redlatch.ErrLost)

		_, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Second})
		if busy, ok := errors.AsType[*redlatch.HeldError](err); !ok || busy.Ahead != 4 {
			t.Errorf("got %+v, want a HeldError with two ahead in each process", err)
		}
		if len(ahead) != 3 || !slices.Equal(ahead[1:], []int{3, 4}) { // the first can precede the store's response
			t.Errorf("the Waiting events counted %v ahead, want 3 and 4 last", ahead)
		}
	})
}

func TestObserverThatPanicsAfterAGrantFreesTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var held *redlatch.Held
		l := locker(t, memstore.New(), redlatch.Config{Observer: redlatch.Observer{Waiting: func(redlatch.Event) {
			mustUnlock(t, held)
			synctest.Wait() // until the waiter has been served
			panic("the observer failed")
		}}})
		held = mustLock(t, l, "x", redlatch.Options{})
		defer func() {
			if recover() == nil {
				t.Error("the panic did not reach the caller")
			}
			mustBeIdle(t, l, "x")
		}()
		mustLock(t, l, "x", redlatch.Options{})
	})
}
