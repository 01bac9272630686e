package redlatch_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/nofallback"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

const overloadMark = 2 * time.Second // how long a lock counts as overloaded

// A crowdedLock is a lock whose claims, apart from those of l, a test controls.
type crowdedLock struct {
	t      *testing.T
	store  *memstore.Store
	seen   *slowJoins // the calls of l
	l      *redlatch.Locker
	claims []string
}

// newCrowdedLock returns a lock with n claims, after a short wait for it has run out.
func newCrowdedLock(t *testing.T, n int) *crowdedLock {
	store := memstore.New()
	c := &crowdedLock{t: t, store: store, seen: newSlowJoins(store)}
	c.l = locker(t, c.seen, redlatch.Config{})
	for pid := range n {
		c.join(pid + 1)
	}
	c.mustGiveUp(shortOptions)
	return c
}

func (c *crowdedLock) join(pid int) {
	claim := lease.Claim{ID: lease.NewID(), TTL: time.Hour, Owner: lease.Owner{Name: "other", PID: pid}}
	must(c.store.Join(c.t.Context(), "x", claim))
	c.claims = append(c.claims, claim.ID)
}

// keep removes all claims but the last n.
func (c *crowdedLock) keep(n int) {
	for ; len(c.claims) > n; c.claims = c.claims[1:] {
		must(c.store.Leave(c.t.Context(), "x", c.claims[0], 0, lease.Seal{}))
	}
}

// mustGiveUp reports whether the wait has entered the queue.
func (c *crowdedLock) mustGiveUp(o redlatch.Options) (queued bool) {
	c.t.Helper()
	before, start := c.seen.queued.Load(), time.Now()
	_, err := c.l.Lock(c.t.Context(), "x", o)
	mustNameHolder(c.t, err, "other")
	if took := time.Since(start); o.MaxAttempts == 0 && (took < o.MaxWait-clockError || took > o.MaxWait+withdrawalTime) {
		c.t.Errorf("a wait of %v took %v", o.MaxWait, took)
	}
	return c.seen.queued.Load() > before
}

func TestWhichWaitsStayOutOfTheQueue(t *testing.T) {
	for title, tt := range map[string]struct {
		claims int
		later  time.Duration
		o      redlatch.Options
		queued bool
	}{
		"a short wait":          {claims: 5, o: shortOptions},
		"a reader":              {claims: 5, o: redlatch.Options{MaxWait: 100 * ms, Shared: true}},
		"behind a short queue":  {claims: 4, o: shortOptions, queued: true},
		"a long wait":           {claims: 5, o: redlatch.Options{MaxWait: time.Second}, queued: true},
		"a limit on attempts":   {claims: 5, o: redlatch.Options{MaxWait: 100 * ms, MaxAttempts: 2}, queued: true},
		"after the mark's time": {claims: 5, later: overloadMark + ms, o: shortOptions, queued: true},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCrowdedLock(t, tt.claims)
				time.Sleep(tt.later)
				leaves := c.seen.leaves.Load()
				if queued := c.mustGiveUp(tt.o); queued != tt.queued || (c.seen.leaves.Load() > leaves) != tt.queued {
					t.Errorf("queued: %t, with %d withdrawals", queued, c.seen.leaves.Load()-leaves)
				}
			})
		})
	}
}

func TestCrowdThatWaitsForASealOverloadsTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 1)
		must(c.store.Leave(t.Context(), "x", c.claims[0], 0, lease.Seal{For: time.Hour}))
		for pid := range 5 {
			c.join(pid + 2)
		}
		for _, polls := range []bool{false, true} {
			if _, err := c.l.Lock(t.Context(), "x", shortOptions); !errors.Is(err, redlatch.ErrSealed) || (c.seen.polls.Load() > 0) != polls {
				t.Errorf("got %v after %d polls", err, c.seen.polls.Load())
			}
		}
	})
}

func TestTryLockOnAnOverloadedLockDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, start := newCrowdedLock(t, 5), time.Now()
		if _, err := c.l.TryLock(t.Context(), "x", shortOptions); !errors.Is(err, redlatch.ErrHeld) || time.Since(start) > 0 {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestLateResponseMarksTheLockAsOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 2)
		c.seen.after.Store(int64(150 * ms))
		for _, knowsOverload := range []bool{false, true} {
			_, err := c.l.Lock(t.Context(), "x", shortOptions)
			mustBe(t, err, redlatch.ErrUnavailable)
			if driver.Crowded(err) != knowsOverload || strings.Contains(err.Error(), "overloaded") != knowsOverload {
				t.Errorf("got %v; want an overload: %t", err, knowsOverload)
			}
			time.Sleep(100 * ms)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(ms, cancel)
		_, err := c.l.Lock(ctx, "x", shortOptions)
		mustBe(t, err, context.Canceled)
		mustNotBe(t, err, redlatch.ErrUnavailable)
	})
}

func TestDistantStoreIsNotOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowJoins(memstore.New())
		s.after.Store(int64(150 * ms))
		l := locker(t, s, redlatch.Config{})
		for range 2 {
			_, err := l.Lock(t.Context(), "x", shortOptions)
			if !errors.Is(err, redlatch.ErrUnavailable) || driver.Crowded(err) {
				t.Errorf("got %v", err)
			}
			time.Sleep(100 * ms)
		}
	})
}

// A busyStore reports at a join's deadline that it is busy.
type busyStore struct {
	driver.Store

	polls atomic.Bool // of the latest claim
}

func (s *busyStore) Join(ctx context.Context, _ string, c lease.Claim) (lease.Standing, error) {
	s.polls.Store(c.Polls)
	<-ctx.Done()
	return lease.Standing{}, &driver.Fault{Err: ctx.Err(), Crowded: true}
}

// A store on this host has no late responses.
func TestBusyStoreMarksTheLockAsOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &busyStore{Store: memstore.New()}
		l := locker(t, s, redlatch.Config{})
		for _, polls := range []bool{false, true} {
			if _, err := l.Lock(t.Context(), "x", shortOptions); !driver.Crowded(err) || s.polls.Load() != polls {
				t.Errorf("got %v; the claim polled: %t", err, s.polls.Load())
			}
		}
	})
}

// A shared claim has no deadline, so one of its polls can take a call's full time.
func TestSlowPollDoesNotDelayTheNextForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 5)
		c.seen.after.Store(int64(time.Second))
		for range 2 {
			startLock(t.Context(), c.l, shortOptions)
			synctest.Wait()
		}
		patient := startLock(t.Context(), c.l, redlatch.Options{})
		c.seen.after.Store(0)
		c.keep(0)
		start := time.Now()
		if err := (<-patient).err; err != nil || time.Since(start) > 1500*ms {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestPollerAcquiresAFreeLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 5)
		waiter := startLock(t.Context(), c.l, shortOptions)
		time.Sleep(50 * ms)
		c.keep(0)
		mustBe(t, (<-waiter).err, nil)
	})
}

func TestPollerOfADistantStorePollsBeforeItGivesUp(t *testing.T) {
	for range 20 { // the pauses are random
		synctest.Test(t, func(t *testing.T) {
			c := newCrowdedLock(t, 5)
			c.seen.after.Store(int64(40 * ms))
			waiter := startLock(t.Context(), c.l, redlatch.Options{MaxWait: 500 * ms})
			time.Sleep(250 * ms)
			c.keep(0)
			mustBe(t, (<-waiter).err, nil)
		})
	}
}

// The lock is never free, because a later waiter always follows the holder.
func TestPollerKeepsItsTurn(t *testing.T) {
	for title, o := range map[string]redlatch.Options{
		"with a local queue":    shortOptions,
		"without a local queue": {MaxWait: 100 * ms, OnSeal: lease.SealFail},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCrowdedLock(t, 5)
				waiter := startLock(t.Context(), c.l, o)
				time.Sleep(10 * ms)
				c.join(6)
				c.keep(2)
				time.Sleep(50 * ms)
				c.keep(1)
				mustBe(t, (<-waiter).err, nil)
			})
		})
	}
}

func TestPollerBetweenTwoWaitersIsNotQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 5)
		time.AfterFunc(10*ms, func() { c.join(6) })
		if c.mustGiveUp(shortOptions) {
			t.Error("the poller was queued behind other waiters")
		}
	})
}

func TestPollsSlowDownWithTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 5)
		c.seen.after.Store(int64(10 * ms))
		c.mustGiveUp(redlatch.Options{MaxWait: 900 * ms})
		if polls := c.seen.polls.Load(); polls < 5 || polls > 10 {
			t.Errorf("%d polls of 10 ms in 900 ms", polls)
		}
	})
}

func TestPollingContinuesOnlyWhileItIsFair(t *testing.T) {
	for title, tt := range map[string]struct {
		step   func(c *crowdedLock, round int)
		queued bool
	}{
		"one long hold":                     {step: func(c *crowdedLock, _ int) { c.keep(1) }},
		"a crowd of pollers":                {step: func(c *crowdedLock, round int) { c.join(10 + round); c.keep(1) }},
		"one process that acquires anew":    {step: func(c *crowdedLock, _ int) { c.join(10); c.keep(1) }, queued: true},
		"a store too distant for two polls": {step: func(c *crowdedLock, _ int) { c.keep(1); c.seen.after.Store(int64(20 * ms)) }, queued: true},
		"others wait in the queue":          {step: func(*crowdedLock, int) {}, queued: true},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, queued := newCrowdedLock(t, 5), false
				for round := range 25 {
					tt.step(c, round)
					queued = c.mustGiveUp(shortOptions) || queued
				}
				if queued != tt.queued {
					t.Errorf("a wait was queued: %t", queued)
				}
			})
		})
	}
}

// The second call creates the shared claim, which then serves the third.
func TestPatientWaiterOnAPollingClaimIsQueuedAfterTheOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 5)
		c.seen.queued.Store(0)
		direct := startLock(t.Context(), c.l, shortOptions)
		synctest.Wait()
		shared := startLock(t.Context(), c.l, shortOptions)
		synctest.Wait()
		patient := startLock(t.Context(), c.l, redlatch.Options{})
		mustBe(t, (<-direct).err, redlatch.ErrHeld)
		mustNameHolder(t, (<-shared).err, "other")
		if n := c.seen.queued.Load(); n != 0 {
			t.Errorf("%d claims were queued during the overload", n)
		}
		time.Sleep(overloadMark)
		if c.seen.queued.Load() != 1 {
			t.Error("the shared claim was not queued after the overload")
		}
		c.keep(0)
		mustBe(t, (<-patient).err, nil)
	})
}

// Otherwise its caller would fall back, although the holder may still be running.
func TestPollerThatHasSeenAHolderReportsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 5)
		m := &faultyStore{Store: c.store}
		c.l = locker(t, m, redlatch.Config{})
		c.mustGiveUp(shortOptions)
		time.AfterFunc(ms, func() { m.set(func(m *faultyStore) { m.down = true }) })
		_, err := c.l.Lock(nofallback.WhileHeld(t.Context()), "x", redlatch.Options{MaxWait: 500 * ms})
		mustBe(t, err, redlatch.ErrHeld)
		m.set(func(m *faultyStore) { m.down = false })
	})
}
