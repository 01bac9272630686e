package redlatch_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

var shortOptions = redlatch.Options{MaxWait: 100 * ms}

// abandonedJoinMemory is how long a Locker remembers an abandoned join after its withdrawal.
const abandonedJoinMemory = time.Second

// remote has the features of a store on another host.
type remote struct{ driver.Store }

func (s remote) Features() driver.Features {
	f := s.Store.Features()
	f.ProcessOnly = false
	return f
}

// A slowJoins is a remote store whose joins are applied after one delay, and answered after another.
// It records what they and the withdrawals do.
type slowJoins struct {
	driver.Store

	before, after, beforeLeave atomic.Int64 // durations

	joins, polls, queued, cutShort, leaves atomic.Int64
}

func newSlowJoins(store driver.Store) *slowJoins { return &slowJoins{Store: remote{store}} }

func (s *slowJoins) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	pause := func(d *atomic.Int64) bool {
		select {
		case <-time.After(time.Duration(d.Load())):
			return true
		case <-ctx.Done():
			s.cutShort.Add(1)
			return false
		}
	}
	s.joins.Add(1)
	if c.Polls {
		s.polls.Add(1)
	}
	if !pause(&s.before) {
		return lease.Standing{NoEffect: true}, ctx.Err()
	}
	st, err := s.Store.Join(ctx, name, c)
	if st.State == lease.Waiting {
		s.queued.Add(1)
	}
	if !pause(&s.after) {
		return lease.Standing{}, ctx.Err()
	}
	return st, err
}

func (s *slowJoins) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	s.leaves.Add(1)
	time.Sleep(time.Duration(s.beforeLeave.Load()))
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

func TestJoinOutlastsAShortWait(t *testing.T) {
	const late = 300 * ms
	for title, tt := range map[string]struct {
		held             bool
		before, after    time.Duration
		cutShort, leaves int64
	}{
		"granted in time":        {after: late, leaves: 1},
		"granted too late":       {before: late, leaves: 1},
		"queued in time":         {held: true, after: late, leaves: 1},
		"too late to be queued":  {held: true, before: late},
		"never sent":             {before: time.Hour, cutShort: 1},
		"sent, with no response": {after: time.Hour, cutShort: 1, leaves: 1},
	} {
		for limit, o := range map[string]overload{"MaxWait": {options: shortOptions, timeout: time.Hour}, "deadline": {timeout: 100 * ms}} {
			t.Run(title+"/"+limit, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					store := memstore.New()
					other, s := locker(t, store, redlatch.Config{}), newSlowJoins(store)
					wantClaims := 0
					if tt.held {
						mustLock(t, other, "x", redlatch.Options{})
						wantClaims = 1
					}
					s.before.Store(int64(tt.before))
					s.after.Store(int64(tt.after))
					ctx, cancel := context.WithTimeout(t.Context(), o.timeout)
					defer cancel()
					l, start := locker(t, s, redlatch.Config{}), time.Now()
					_, err := l.Lock(ctx, "x", o.options)
					if took := time.Since(start); !errors.Is(err, redlatch.ErrUnavailable) || driver.Outage(err) || took > 100*ms+withdrawalTime {
						t.Errorf("got %v after %v", err, took)
					}
					mustBe(t, l.Shutdown(t.Context()), nil)
					claims := len(must(other.Inspect(t.Context(), "x")).Claims)
					if s.cutShort.Load() != tt.cutShort || s.leaves.Load() != tt.leaves || claims != wantClaims {
						t.Errorf("%d joins were cut short, %d withdrawn, and %d claims remain", s.cutShort.Load(), s.leaves.Load(), claims)
					}
					if took := time.Since(start); took > 600*ms {
						t.Errorf("the Locker closed after %v", took)
					}
				})
			})
		}
	}
}

// The wait has time left when its join arrives, so only the cancellation keeps the claim out of the queue.
func TestJoinOfACanceledWaitIsNotQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		mustLock(t, locker(t, store, redlatch.Config{}), "x", redlatch.Options{})
		s := newSlowJoins(store)
		s.before.Store(int64(100 * ms))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(50*ms, cancel)
		l := locker(t, s, redlatch.Config{})
		_, err := l.Lock(ctx, "x", redlatch.Options{MaxWait: 400 * ms})
		mustBe(t, err, context.Canceled)
		mustBe(t, l.Shutdown(t.Context()), nil)
		if s.cutShort.Load() != 0 || s.queued.Load() != 0 || s.leaves.Load() != 0 {
			t.Errorf("%d joins were cut short, %d queued and %d withdrawn", s.cutShort.Load(), s.queued.Load(), s.leaves.Load())
		}
	})
}

func TestJoinEndsWithItsCaller(t *testing.T) {
	for title, tt := range map[string]struct {
		features func(driver.Store) driver.Store
		wait     time.Duration
	}{
		"a long wait":               {func(s driver.Store) driver.Store { return remote{s} }, 2 * time.Second},
		"a wait with ample time":    {func(s driver.Store) driver.Store { return remote{s} }, 900 * ms},
		"a store in this process":   {func(s driver.Store) driver.Store { return s }, 100 * ms},
		"a store with a final join": {func(s driver.Store) driver.Store { return finalStore{Store: remote{s}} }, 100 * ms},
		"a store without a queue":   {func(s driver.Store) driver.Store { return unqueued{remote{s}} }, 100 * ms},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &slowJoins{Store: tt.features(memstore.New())}
				s.before.Store(int64(time.Hour))
				_, err := locker(t, s, redlatch.Config{}).Lock(t.Context(), "x", redlatch.Options{MaxWait: tt.wait})
				if !errors.Is(err, redlatch.ErrUnavailable) || s.cutShort.Load() != 1 || s.leaves.Load() != 0 {
					t.Errorf("got %v; %d joins were cut short, and %d withdrawn", err, s.cutShort.Load(), s.leaves.Load())
				}
			})
		})
	}
}

// The command does this to tell a slow store from an outage.
func TestTryLockAfterATimeoutAcquiresAFreeLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowJoins(memstore.New())
		s.after.Store(int64(300 * ms))
		s.beforeLeave.Store(int64(300 * ms))
		l := locker(t, s, redlatch.Config{})
		_, err := l.Lock(t.Context(), "x", shortOptions)
		mustBe(t, err, redlatch.ErrUnavailable)
		_, err = l.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, nil)
	})
}

// The first call's join takes the free lock, but its response arrives after that call has given up. No
// caller holds the lock, so a worker that skips its job on ErrHeld must not get that error.
func TestAbandonedJoinIsNotReportedAsAHolder(t *testing.T) {
	const wait, stall = 400 * ms, 850 * ms
	for title, tt := range map[string]struct {
		o     redlatch.Options
		start time.Duration // of the second call, after that of the first
	}{
		"a retry":                               {redlatch.Options{MaxWait: wait}, wait + withdrawalTime},
		"a retry with one attempt":              {redlatch.Options{MaxAttempts: 1}, wait + withdrawalTime},
		"a retry of a reader":                   {redlatch.Options{MaxWait: wait, Shared: true}, wait + withdrawalTime},
		"another goroutine with a shared claim": {redlatch.Options{MaxWait: wait}, wait / 2},
		"another goroutine with its own claim":  {redlatch.Options{MaxWait: wait, OnSeal: lease.SealFail}, wait / 2},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSlowJoins(memstore.New())
				l := locker(t, s, redlatch.Config{})
				s.after.Store(int64(stall))
				first := startLock(t.Context(), l, redlatch.Options{MaxWait: wait})
				synctest.Wait()
				s.after.Store(0)
				time.Sleep(tt.start + ms)
				held, err := l.Lock(t.Context(), "x", tt.o)
				if err == nil {
					mustUnlock(t, held)
				} else if !errors.Is(err, redlatch.ErrUnavailable) || errors.Is(err, redlatch.ErrHeld) || driver.Outage(err) {
					t.Errorf("got %v, want the lock or a slow store", err)
				}
				mustBe(t, (<-first).err, redlatch.ErrUnavailable)
				mustUnlock(t, mustLock(t, l, "x", redlatch.Options{MaxWait: 2 * stall}))
				time.Sleep(abandonedJoinMemory + ms)
				if n := l.Entries(); n > 0 {
					t.Errorf("the Locker still has %d entries", n)
				}
			})
		})
	}
}

// The wait's only response names the abandoned claim, which is withdrawn before the wait ends.
func TestWithdrawnJoinIsNotReportedAsAHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowJoins(noWakeups{memstore.New()})
		l := locker(t, s, redlatch.Config{})
		s.after.Store(int64(180 * ms))
		_, err := l.Lock(t.Context(), "x", shortOptions)
		mustBe(t, err, redlatch.ErrUnavailable)
		s.after.Store(0)
		_, err = l.Lock(t.Context(), "x", redlatch.Options{MaxWait: 90 * ms})
		mustBe(t, err, redlatch.ErrUnavailable)
		mustNotBe(t, err, redlatch.ErrHeld)
	})
}

// If it waited for the withdrawal, its own join would be abandoned too, and so would every later one.
func TestWaitDoesNotSpendItsTimeOnAnAbandonedJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowJoins(memstore.New())
		l := locker(t, s, redlatch.Config{})
		reader := redlatch.Options{MaxWait: 100 * ms, Shared: true}
		s.after.Store(int64(400 * ms))
		_, err := l.Lock(t.Context(), "x", reader)
		mustBe(t, err, redlatch.ErrUnavailable)
		s.after.Store(int64(60 * ms))
		mustLock(t, l, "x", reader)
	})
}

// The second join is refused and withdrawn while the first one still holds the lock.
func TestTryLockWaitsForEveryAbandonedJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowJoins(memstore.New())
		l := locker(t, s, redlatch.Config{})
		o := redlatch.Options{MaxWait: 100 * ms, OnSeal: lease.SealFail}
		var calls []<-chan lockResult
		for _, stall := range []time.Duration{500 * ms, 200 * ms} {
			s.after.Store(int64(stall))
			calls = append(calls, startLock(t.Context(), l, o))
			time.Sleep(10 * ms)
		}
		s.after.Store(0)
		for _, call := range calls {
			mustBe(t, (<-call).err, redlatch.ErrUnavailable)
		}
		_, err := l.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, nil)
	})
}

func TestBackgroundJoinsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, limit = 100, 64
		s := newSlowJoins(memstore.New())
		s.after.Store(int64(400 * ms))
		l := locker(t, s, redlatch.Config{})
		for range 2 {
			var calls sync.WaitGroup
			for i := range callers {
				calls.Go(func() { _, _ = l.Lock(t.Context(), fmt.Sprint(i), shortOptions) })
				synctest.Wait()
			}
			calls.Wait()
			if cut := s.cutShort.Swap(0); cut != callers-limit {
				t.Errorf("%d of %d joins were cut short", cut, callers)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestClaimIsWithdrawnIfAnyJoinMayHaveHadAnEffect(t *testing.T) {
	for title, tt := range map[string]struct {
		firstIsLost bool
		leaves      int64
	}{"all refused": {false, 0}, "the first lost": {true, 1}} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &refusing{faultyStore: &faultyStore{Store: memstore.New()}, losesNext: tt.firstIsLost}
				_, err := locker(t, s, redlatch.Config{}).Lock(t.Context(), "x", redlatch.Options{RetryFor: time.Second})
				if !errors.Is(err, errDown) || s.joins.Load() < 3 || s.leaves.Load() != tt.leaves {
					t.Errorf("got %v after %d joins and %d withdrawals", err, s.joins.Load(), s.leaves.Load())
				}
			})
		})
	}
}

// refusing fails every join. Only one whose response it loses can have an effect.
type refusing struct {
	*faultyStore

	losesNext bool
}

func (s *refusing) Join(context.Context, string, lease.Claim) (lease.Standing, error) {
	s.joins.Add(1)
	noEffect := !s.losesNext
	s.losesNext = false
	return lease.Standing{NoEffect: noEffect}, errDown
}
