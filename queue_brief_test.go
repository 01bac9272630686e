package redlatch_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

func TestBriefWaitEndsOnTimeOnceItsClaimIsQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		o := redlatch.Options{MaxWait: 20 * ms}
		mustLock(t, a, "x", o)
		start := time.Now()
		_, err := a.Lock(t.Context(), "x", o)
		mustBe(t, err, redlatch.ErrHeld)
		if took, joins := time.Since(start), m.joins.Load(); took > o.MaxWait+clockError || joins != 2 {
			t.Errorf("the wait took %v, and the two calls sent %d joins", took, joins)
		}
	})
}

// Each of the waits needs the first response of another shared claim.
func TestSuccessiveBriefWaitsEachAwaitAResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 20 * ms
		l := locker(t, distantStore{Store: memstore.New(), roundTrip: roundTrip}, redlatch.Config{})
		o := redlatch.Options{MaxWait: ms}
		mustLock(t, l, "x", o)
		for range 3 {
			start := time.Now()
			_, err := l.Lock(t.Context(), "x", o)
			mustBe(t, err, redlatch.ErrHeld)
			if took := time.Since(start); took != 2*roundTrip {
				t.Errorf("the wait took %v, want one round trip to join and one to leave", took)
			}
			synctest.Wait()
		}
	})
}

func TestWaitsBehindALocalHolderNeitherPollNorSendClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		o := redlatch.Options{MaxWait: 90 * ms}
		mustLock(t, a, "x", o)
		for _, err := range lockSteadily(t.Context(), a, o, 3*time.Second) {
			mustBe(t, err, redlatch.ErrHeld)
		}
		if joins := m.joins.Load(); joins != 2 {
			t.Errorf("%d joins, want the holder's claim and a shared one", joins)
		}
	})
}

// A local holder of a semaphore does not show that its other slots are in use.
func TestRule9SemaphoreWaiterPollsDespiteALocalHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, noWakeups{memstore.New()}, redlatch.Config{})
		o := redlatch.Options{Slots: 2}
		first, _ := mustLock(t, l, "x", o), mustLock(t, l, "x", o)
		o.MaxWait = 200 * ms
		ownClaims := startFailing(t.Context(), l, window-2, o)
		o.MaxWait = time.Second
		waiter := startLock(t.Context(), l, o)
		ownClaims()
		mustUnlock(t, first)
		mustBe(t, (<-waiter).err, nil)
	})
}

// Another waiter has just given up, but none follows that would poll later.
func TestRule9LastWaiterOfACrowdPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := noWakeups{memstore.New()}
		held := mustLock(t, locker(t, store, redlatch.Config{}), "x", redlatch.Options{})
		l := locker(t, store, redlatch.Config{})
		earlier := startFailing(t.Context(), l, 2, redlatch.Options{MaxWait: 150 * ms})
		last := startLock(t.Context(), l, redlatch.Options{MaxWait: 300 * ms})
		earlier()
		mustUnlock(t, held)
		mustBe(t, (<-last).err, nil)
	})
}

func TestRecentResponseSparesAPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		mustLock(t, b, "x", redlatch.Options{})
		for _, err := range lockTogether(t, a, 3, redlatch.Options{MaxWait: 40 * ms}) {
			mustBe(t, err, redlatch.ErrHeld)
		}
		if calls := m.joins.Load() + m.rechecks.Load(); calls != 2 {
			t.Errorf("%d calls, want a direct claim and a shared one", calls)
		}
	})
}
