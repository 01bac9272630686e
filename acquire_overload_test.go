package redlatch_test

import (
	"context"
	"errors"
	"slices"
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

const pollingTime = 2 * time.Second // after a short wait has run out on an overloaded lock

// A crowdedLock is a lock whose claims, apart from those of l, a test controls.
type crowdedLock struct {
	t     *testing.T
	store *memstore.Store
	seen  *slowJoins // the calls of l
	l     *redlatch.Locker
	kind  lease.Claim // has the mode and the weight of the other claims
}

// newLockWithClaims returns a lock with n claims.
func newLockWithClaims(t *testing.T, n int, kind lease.Claim) *crowdedLock {
	store := memstore.New()
	c := &crowdedLock{t: t, store: store, seen: newSlowJoins(store), kind: kind}
	c.l = locker(t, c.seen, redlatch.Config{})
	for pid := range n {
		c.join(pid + 1)
	}
	return c
}

// newCrowdedLock returns a lock with n claims, after its waiters have given up during a short wait.
func newCrowdedLock(t *testing.T, n int) *crowdedLock {
	c := newLockWithClaims(t, n, lease.Claim{})
	c.replaceWaitersSoon()
	c.mustGiveUp(shortOptions)
	return c
}

// replaceWaitersSoon makes the waiters give up and join again, just after the next call has begun.
func (c *crowdedLock) replaceWaitersSoon() {
	time.AfterFunc(ms, func() {
		queue := must(c.store.Inspect(c.t.Context(), "x"))
		for _, waiter := range queue.Waiters() {
			if waiter.Owner.Name == "other" {
				must(c.store.Leave(c.t.Context(), "x", waiter.ID, 0, lease.Seal{}))
				waiter.ID = lease.NewID()
				must(c.store.Join(c.t.Context(), "x", waiter.Claim))
			}
		}
	})
}

func (c *crowdedLock) join(pid int) {
	claim := c.kind
	claim.ID = lease.NewID()
	claim.TTL = time.Hour
	claim.Owner = lease.Owner{Name: "other", PID: pid}
	must(c.store.Join(c.t.Context(), "x", claim))
}

// others returns the claims that the test controls.
func (c *crowdedLock) others() []lease.Entry {
	claims := must(c.store.Inspect(c.t.Context(), "x")).Claims
	return slices.DeleteFunc(claims, func(e lease.Entry) bool { return e.Owner.Name != "other" })
}

// keep removes all claims but the last n.
func (c *crowdedLock) keep(n int) {
	for claims := c.others(); len(claims) > n; claims = claims[1:] {
		must(c.store.Leave(c.t.Context(), "x", claims[0].ID, 0, lease.Seal{}))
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
		"a short wait":         {claims: 5, o: shortOptions},
		"a reader":             {claims: 5, o: redlatch.Options{MaxWait: 100 * ms, Shared: true}},
		"behind a short queue": {claims: 4, o: shortOptions, queued: true},
		"a more patient wait":  {claims: 5, o: redlatch.Options{MaxWait: time.Second}, queued: true},
		"a limit on attempts":  {claims: 5, o: redlatch.Options{MaxWait: 100 * ms, MaxAttempts: 2}, queued: true},
		"after a pause":        {claims: 5, later: pollingTime + ms, o: shortOptions, queued: true},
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

// Each waiter of the crowd gives up once during a wait, unless it is patient.
func TestOverloadDependsOnHowFastCallersGiveUp(t *testing.T) {
	const slots = 1_000_000
	for title, tt := range map[string]struct {
		waiters    int
		arePatient bool
		wait       time.Duration
		weight     int // of a semaphore's claims
		overloaded bool
	}{
		"a dozen callers with a second":        {waiters: 11, wait: time.Second - ms},
		"twenty callers with a second":         {waiters: 20, wait: time.Second, overloaded: true},
		"twenty callers with two seconds":      {waiters: 20, wait: 2 * time.Second},
		"sixty callers with two seconds":       {waiters: 60, wait: 2 * time.Second, overloaded: true},
		"sixty callers with ten seconds":       {waiters: 60, wait: 10 * time.Second},
		"300 callers with twenty seconds":      {waiters: 300, wait: 20 * time.Second, overloaded: true},
		"one caller behind sixty patient ones": {waiters: 60, arePatient: true, wait: time.Second},
		"a few callers with a brief wait":      {waiters: 4, wait: 50 * ms, overloaded: true},
		"a semaphore":                          {waiters: 60, wait: 2 * time.Second, weight: slots / 8, overloaded: true},
		"a semaphore with a few waiters":       {waiters: 3, wait: 100 * ms, weight: slots / 8},
	} {
		for limit, byDeadline := range map[string]bool{"MaxWait": false, "deadline": true} {
			t.Run(title+"/"+limit, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					holders, kind, o := 1, lease.Claim{}, redlatch.Options{}
					if tt.weight > 0 {
						holders = slots / tt.weight
						kind = lease.Claim{Mode: lease.Permit, Slots: slots, Need: tt.weight}
						o = redlatch.Options{Slots: slots, Weight: tt.weight}
					}
					timeout := tt.wait
					if !byDeadline {
						o.MaxWait, timeout = tt.wait, time.Hour
					}
					c := newLockWithClaims(t, holders+tt.waiters, kind)
					for range 2 {
						if !tt.arePatient {
							c.replaceWaitersSoon()
						}
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						_, err := c.l.Lock(ctx, "x", o)
						cancel()
						mustBe(t, err, redlatch.ErrHeld)
					}
					if polled := c.seen.polls.Load() > 0; polled != tt.overloaded {
						t.Errorf("the second wait polled: %t", polled)
					}
				})
			})
		}
	}
}

// Thirty claims leave the queue during each wait, but nearly all of them have been served.
func TestRareTimeoutInAFastQueueIsNoOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := redlatch.Options{MaxWait: time.Second}
		c := newLockWithClaims(t, 0, lease.Claim{})
		fill := func() {
			for pid := range 30 {
				c.join(pid + 1)
			}
		}
		for range 3 {
			fill()
			time.AfterFunc(800*ms, func() { c.keep(0) })
			mustUnlock(t, mustLock(t, c.l, "x", o))
		}
		fill()
		for timeouts, wantPolls := range []bool{false, false, true} {
			c.replaceWaitersSoon()
			c.mustGiveUp(o)
			if polled := c.seen.polls.Load() > 0; polled != wantPolls {
				t.Errorf("after %d timeouts, the wait polled: %t", timeouts, polled)
			}
		}
	})
}

// The store has not yet withdrawn the claims ahead, so they look like those of patient callers.
func TestSlowStoreIsOverloadedAlthoughItsQueueDoesNotMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLockWithClaims(t, 40, lease.Claim{})
		c.seen.before.Store(int64(300 * ms))
		o := redlatch.Options{MaxWait: 2 * time.Second}
		c.mustGiveUp(o)
		c.seen.before.Store(0)
		if c.mustGiveUp(o) {
			t.Error("the second wait was queued")
		}
	})
}

// A poller cannot tell that the crowd has gone.
func TestPollerBehindALongHoldReturnsToTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := redlatch.Options{MaxWait: time.Second}
		c := newLockWithClaims(t, 30, lease.Claim{})
		c.replaceWaitersSoon()
		c.mustGiveUp(o)
		c.keep(1)
		polled := 0
		for polled < 100 && !c.mustGiveUp(o) {
			polled++
		}
		if polled < 25 || polled > 30 || !c.mustGiveUp(o) {
			t.Errorf("%d waits polled", polled)
		}
	})
}

func TestLongerWaitsPollLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := redlatch.Options{MaxWait: 2 * time.Second}
		c := newLockWithClaims(t, 60, lease.Claim{})
		c.replaceWaitersSoon()
		c.mustGiveUp(o)
		c.mustGiveUp(o)
		if polls := c.seen.polls.Load(); polls < 5 || polls > 12 {
			t.Errorf("%d polls in %v", polls, o.MaxWait)
		}
	})
}

func TestRecheckDoesNotJoinAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLockWithClaims(t, 1, lease.Claim{})
		c.mustGiveUp(redlatch.Options{MaxWait: 2 * time.Second})
		if joins := c.seen.joins.Load(); joins != 1 {
			t.Errorf("%d joins, and each writes the queue", joins)
		}
	})
}

func TestCrowdThatWaitsForASealOverloadsTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowdedLock(t, 1)
		must(c.store.Leave(t.Context(), "x", c.others()[0].ID, 0, lease.Seal{For: time.Hour}))
		for pid := range 5 {
			c.join(pid + 2)
		}
		c.replaceWaitersSoon()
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
		c := newCrowdedLock(t, 20)
		c.seen.after.Store(int64(20 * ms))
		c.mustGiveUp(redlatch.Options{MaxWait: 900 * ms})
		if polls := c.seen.polls.Load(); polls < 3 || polls > 5 {
			t.Errorf("%d polls of 20 ms in 900 ms", polls)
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
		"others wait in the queue":          {step: func(*crowdedLock, int) {}},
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

// A semaphore does not place a poller by its age, so the waiters would get every slot.
func TestPollerOfASemaphoreReturnsToTheQueueIfOthersWaitThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := redlatch.Options{MaxWait: 100 * ms, Slots: 2}
		c := newLockWithClaims(t, 10, lease.Claim{Mode: lease.Permit, Slots: o.Slots})
		c.replaceWaitersSoon()
		c.mustGiveUp(o)
		polled := 0
		for polled < 100 && !c.mustGiveUp(o) {
			polled++
		}
		if polled < 15 || polled > 20 {
			t.Errorf("%d waits polled", polled)
		}
	})
}

// The crowd now polls, so the queue no longer shows it.
func TestTimeoutSoonAfterAnOverloadResumesPolling(t *testing.T) {
	for later, wantQueued := range map[time.Duration]bool{10 * time.Second: false, time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrowdedLock(t, 5)
			c.keep(1)
			time.Sleep(later)
			if first, second := c.mustGiveUp(shortOptions), c.mustGiveUp(shortOptions); !first || second != wantQueued {
				t.Errorf("%v after an overload, two waits were queued: %t and %t", later, first, second)
			}
		})
	}
}

// The second call creates the shared claim, which then serves the third.
func TestPatientWaiterOnAPollingClaimIsQueued(t *testing.T) {
	for title, o := range map[string]redlatch.Options{"no limit": {}, "a long wait": {MaxWait: time.Minute}} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCrowdedLock(t, 5)
				c.seen.queued.Store(0)
				direct := startLock(t.Context(), c.l, shortOptions)
				shared := startLock(t.Context(), c.l, shortOptions)
				time.Sleep(50 * ms)
				if n := c.seen.queued.Load(); n != 0 {
					t.Errorf("%d claims were queued during the overload", n)
				}
				patient := startLock(t.Context(), c.l, o)
				mustBe(t, (<-direct).err, redlatch.ErrHeld)
				mustNameHolder(t, (<-shared).err, "other")
				if c.seen.queued.Load() == 0 {
					t.Error("the shared claim was not queued for its patient waiter")
				}
				c.keep(0)
				mustBe(t, (<-patient).err, nil)
			})
		})
	}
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
