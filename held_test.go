package redlatch_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestRule4FailedReleaseIsReportedAndRetryable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.down = true })
		start := time.Now()
		err := held.Unlock()
		mustBe(t, err, redlatch.ErrUnavailable)
		mustNotBe(t, err, redlatch.ErrLost)
		if took := time.Since(start); took > 6*time.Second {
			t.Errorf("the release took %v", took)
		}
		if held.Valid() {
			t.Error("valid after a release that may have been applied")
		}
		m.set(func(m *faultyStore) { m.down = false })
		if err := held.Unlock(); err != nil {
			t.Errorf("repeated: %v", err)
		}
		mustBe(t, held.Unlock(), redlatch.ErrNotHeld)
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{MaxWait: time.Second}))
	})
}

func TestRule4ReleaseOfALostHoldReturnsQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		m.set(func(m *faultyStore) { m.down = true })
		awaitLoss(t, held)
		start := time.Now()
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		if took := time.Since(start); took > time.Second {
			t.Errorf("took %v", took)
		}
	})
}

func TestRule5AReplayedReleaseIsSuccessWhileTrustLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.mute = true })
		time.AfterFunc(500*time.Millisecond, func() { m.set(func(m *faultyStore) { m.mute = false }) })
		if err := held.Unlock(); err != nil {
			t.Errorf("retry after a lost response: %v", err)
		}
	})
}

func TestRule5AReleaseThatFindsAnotherHolderIsALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		if _, err := m.Store.Leave(t.Context(), "x", tokenOf(t, held).ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		other := mustLock(t, b, "x", redlatch.Options{})
		err := held.Unlock()
		mustBe(t, err, redlatch.ErrLost)
		if err == nil || !strings.Contains(err.Error(), "bob") {
			t.Errorf("%v does not name the holder", err)
		}
		if !other.Valid() {
			t.Error("releasing a lost lock released the next holder's")
		}
		mustUnlock(t, other)
	})
}

// The key was deleted, and any holder since then has released it.
func TestRule5FirstReleaseOfAMissingClaimIsALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		if _, err := m.Store.Leave(t.Context(), "x", tokenOf(t, held).ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{}))
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		mustBe(t, held.Unlock(), redlatch.ErrNotHeld)

		err := a.Do(t.Context(), "x", redlatch.Options{}, func(_ context.Context, held *redlatch.Held) error {
			_, err := m.Store.Leave(t.Context(), "x", tokenOf(t, held).ID, 0, lease.Seal{})
			return err
		})
		mustBe(t, err, redlatch.ErrLost)
	})
}

func TestUnlockTwiceFromAnotherGoroutineAndAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		l := locker(t, store, redlatch.Config{})
		held := mustLock(t, l, "x", redlatch.Options{})
		errs := make(chan error, 8)
		for range cap(errs) {
			go func() { errs <- held.Unlock() }()
		}
		done := 0
		for range cap(errs) {
			if err := <-errs; err == nil {
				done++
			} else {
				mustBe(t, err, redlatch.ErrNotHeld)
			}
		}
		if done != 1 {
			t.Errorf("%d of 8 unlocks succeeded", done)
		}

		held = mustLock(t, l, "x", redlatch.Options{})
		if err := l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustBe(t, held.Unlock(), redlatch.ErrNotHeld)
		_, err := l.Lock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrClosed)
		mustBe(t, held.Renew(t.Context(), 0), redlatch.ErrNotHeld)
	})
}

// A slow release must not block the hold's methods or a short acquisition of the same name.
func TestCallsDoNotWaitForARelease(t *testing.T) {
	m := &faultyStore{Store: memstore.New()}
	l := locker(t, m, redlatch.Config{})
	held := mustLock(t, l, "x", redlatch.Options{})
	leaving, answer := make(chan struct{}), make(chan struct{})
	m.set(func(m *faultyStore) {
		m.before = func(_ context.Context, verb string) {
			if verb == "leave" {
				leaving <- struct{}{}
				<-answer
			}
		}
	})
	unlocked := make(chan error, 1)
	go func() { unlocked <- held.Unlock() }()
	<-leaving
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		if held.Valid() {
			t.Error("valid during the release")
		}
		if _, err := l.TryLock(held.Context(), "x", redlatch.Options{}); err == nil {
			t.Error("acquired during the release")
		}
		ctx := context.WithoutCancel(held.Context()) // it has the hold's values
		if _, err := l.TryLock(ctx, "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("during the release: %v", err)
		}
	}()
	select {
	case <-asked:
	case <-time.After(hangTimeout):
		t.Error("a call is blocked by the release")
	}
	m.set(func(m *faultyStore) { m.before = nil })
	close(answer)
	<-asked
	err := <-unlocked
	if errors.Is(err, redlatch.ErrUnavailable) { // the release timed out on a slow machine
		err = held.Unlock()
	}
	if err != nil {
		t.Error(err)
	}
}

// The context is canceled before the release waits for a renewal in flight.
func TestTheContextEndsWhileTheReleaseWaitsForARenewal(t *testing.T) {
	m := &faultyStore{Store: memstore.New()}
	l := locker(t, m, redlatch.Config{})
	held := mustLock(t, l, "x", redlatch.Options{TTL: time.Hour}) // no automatic renewal is due
	renewing, answer := make(chan struct{}), make(chan struct{})
	m.set(func(m *faultyStore) {
		m.before = func(_ context.Context, verb string) {
			if verb == "renew" {
				close(renewing)
				<-answer
			}
		}
	})
	var calls sync.WaitGroup
	calls.Go(func() {
		if err := held.Renew(t.Context(), 0); !errors.Is(err, redlatch.ErrUnavailable) { // it times out after 5 s
			mustBe(t, err, redlatch.ErrNotHeld)
		}
	})
	<-renewing
	calls.Go(func() {
		if err := held.Unlock(); err != nil {
			t.Error(err)
		}
	})
	select {
	case <-held.Context().Done():
	case <-time.After(hangTimeout):
		t.Error("the context was not canceled while the renewal was in flight")
	}
	close(answer)
	calls.Wait()
}

// An explicit renewal can block for its whole timeout on a hung server.
func TestUnlockCancelsAnExplicitRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.hung = true })
		renewed := make(chan error, 1)
		go func() { renewed <- held.Renew(t.Context(), 0) }()
		synctest.Wait()
		start := time.Now()
		mustBe(t, held.Unlock(), redlatch.ErrUnavailable)
		if took := time.Since(start); took > 5*time.Second+100*time.Millisecond {
			t.Errorf("Unlock took %v", took)
		}
		mustBe(t, <-renewed, redlatch.ErrNotHeld)
		m.set(func(m *faultyStore) { m.hung = false })
	})
}

func TestReleaseIsRetriedUntilReplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &undoable{Store: memstore.New(), until: time.Now().Add(2 * time.Second)}
		held := mustLock(t, locker(t, u, redlatch.Config{}), "x", redlatch.Options{})
		mustUnlock(t, held)
		if left := time.Until(u.until); left > 0 {
			t.Errorf("Unlock returned %v before the release was replicated", left)
		}
	})
}

// An unreplicated release is reported but not retried in the background, because it was applied.
func TestUnreplicatedReleaseIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &undoable{Store: memstore.New(), until: time.Now().Add(time.Hour)}
		held := mustLock(t, locker(t, u, redlatch.Config{}), "x", redlatch.Options{TTL: time.Minute})
		err := held.Unlock()
		mustBe(t, err, redlatch.ErrUnavailable, errUnreplicated)
		if strings.Contains(err.Error(), "stays locked") {
			t.Errorf("the error claims that the lock is still held: %v", err)
		}
		leaves := u.leaves.Load()
		time.Sleep(10 * time.Second)
		if more := u.leaves.Load() - leaves; more > 0 {
			t.Errorf("%d more leaves in the background", more)
		}
		mustUnlock(t, mustLock(t, locker(t, u.Store, redlatch.Config{}), "x", redlatch.Options{}))
		u.until = time.Now()
		mustUnlock(t, held)
	})
}

// A loss in the first response counts, even if that release was not replicated.
func TestUnreplicatedReleaseReportsALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &undoable{Store: memstore.New(), until: time.Now().Add(time.Hour)}
		held := mustLock(t, locker(t, u, redlatch.Config{}), "x", redlatch.Options{TTL: time.Minute})
		q, err := u.Inspect(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := u.Store.Leave(t.Context(), "x", q.Holders()[0].ID, 0, lease.Seal{}); err != nil { // a release sends no notice
			t.Fatal(err)
		}
		other := mustLock(t, locker(t, u.Store, redlatch.Config{}), "x", redlatch.Options{})
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		mustUnlock(t, other)
	})
}

// undoable is a store that applies releases but temporarily cannot replicate them.
type undoable struct {
	driver.Store

	until  time.Time
	leaves atomic.Int64
}

func (u *undoable) Leave(ctx context.Context, name, id string, ticket uint64, s lease.Seal) (lease.Standing, error) {
	u.leaves.Add(1)
	st, err := u.Store.Leave(ctx, name, id, ticket, s)
	if err == nil && time.Now().Before(u.until) {
		err = &driver.Fault{Kind: driver.Unavailable, Err: errUnreplicated, Done: true}
	}
	return st, err
}

var errUnreplicated = errors.New("only 1 of 2 replicas have it")

func TestExplicitRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl, NoRenew: true})
		time.Sleep(ttl / 2)
		if err := held.Renew(t.Context(), 10*ttl); err != nil {
			t.Fatal(err)
		}
		time.Sleep(9 * ttl)
		if !held.Valid() {
			t.Error("lost before the renewed lease expired")
		}
		if err := held.Renew(t.Context(), time.Nanosecond); !errors.Is(err, redlatch.ErrInvalid) {
			t.Errorf("a TTL of a nanosecond: %v", err)
		}
		mustUnlock(t, held)
		mustBe(t, held.Renew(t.Context(), 0), redlatch.ErrNotHeld)

		held = mustLock(t, b, "x", redlatch.Options{TTL: ttl})
		if err := held.Renew(t.Context(), 100*ttl); err != nil { // also sets the TTL of later renewals
			t.Fatal(err)
		}
		if err := held.Renew(t.Context(), time.Second); err != nil { // does not shorten
			t.Fatal(err)
		}
		if left := time.Until(held.Until()); left < 90*ttl {
			t.Errorf("a shorter renewal left %v", left)
		}
		mustUnlock(t, held)
		m.set(func(m *faultyStore) { m.down = true })
		m.set(func(m *faultyStore) { m.down = false })
	})
}

func TestRejectedRenewalChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, capped{memstore.New()}, redlatch.Config{Drift: 100 * time.Millisecond})
		held := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
		mustBe(t, held.Renew(t.Context(), 3*ttl), redlatch.ErrUnsupported)
		mustBe(t, held.Renew(t.Context(), 100*time.Millisecond), redlatch.ErrInvalid)
		time.Sleep(5 * ttl)
		if !held.Valid() {
			t.Errorf("automatic renewal stopped: %v", context.Cause(held.Context()))
		}
		mustUnlock(t, held)
	})
}

// capped is a store that rejects long leases.
type capped struct{ driver.Store }

func (c capped) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if refs[0].TTL > 2*ttl {
		return []driver.Outcome{{Err: &driver.Fault{Kind: driver.Refused, Err: errors.New("too long")}}}
	}
	return c.Store.Renew(ctx, refs)
}

// Every context derived for a hold checks the clock in Err.
func TestRule2EveryContextOfAHoldEndsAcrossASuspend(t *testing.T) {
	for name, work := range map[string]func(l *redlatch.Locker, ctx context.Context, f func(context.Context)) error{
		"Do": func(l *redlatch.Locker, ctx context.Context, f func(context.Context)) error {
			return l.Do(ctx, "x", redlatch.Options{}, func(ctx context.Context, _ *redlatch.Held) error { f(ctx); return nil })
		},
		"LockAll": func(l *redlatch.Locker, ctx context.Context, f func(context.Context)) error {
			all, err := l.LockAll(ctx, []string{"x", "y"}, redlatch.Options{})
			if err != nil {
				return err
			}
			f(all.Context())
			return all.Unlock()
		},
		"ContextWith": func(l *redlatch.Locker, ctx context.Context, f func(context.Context)) error {
			held, err := l.Lock(ctx, "x", redlatch.Options{})
			if err != nil {
				return err
			}
			ctx, done := held.ContextWith(ctx)
			defer done()
			f(ctx)
			return held.Unlock()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, _, _ := pair(t)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Hour)
				defer cancel()
				err := work(a, ctx, func(ctx context.Context) {
					if ctx.Err() != nil {
						t.Errorf("initial error: %v", ctx.Err())
					}
					synctest.Wait()
					elapsed.Sleep(time.Hour)
					if ctx.Err() == nil || !errors.Is(context.Cause(ctx), redlatch.ErrLost) {
						t.Errorf("after the machine slept through the lease: %v, because %v", ctx.Err(), context.Cause(ctx))
					}
				})
				mustBe(t, err, redlatch.ErrLost)
			})
		})
	}
}

// early is a store whose leases start before their holds, as with pooled leases or delayed grants.
type early struct{ driver.Store }

func (e early) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := e.Store.Join(ctx, name, c)
	st.Asked = st.Asked.Add(-5 * time.Second)
	return st, err
}

// MaxHold and HoldAtLeast count from the start of the hold, not of its lease.
func TestHoldLimitsCountFromAcquisition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		a, b := locker(t, early{store}, redlatch.Config{}), locker(t, store, redlatch.Config{})
		began := time.Now()
		held := mustLock(t, a, "most", redlatch.Options{MaxHold: 10 * time.Second})
		if loss := awaitLoss(t, held); loss.Why != lease.HeldTooLong || time.Since(began) != 10*time.Second {
			t.Errorf("a MaxHold of 10s ended after %v: %+v", time.Since(began), loss)
		}
		mustBe(t, held.Unlock(), redlatch.ErrLost)

		began = time.Now()
		mustUnlock(t, mustLock(t, a, "least", redlatch.Options{HoldAtLeast: 10 * time.Second}))
		mustUnlock(t, mustLock(t, b, "least", redlatch.Options{}))
		if took := time.Since(began); took < 10*time.Second {
			t.Errorf("a HoldAtLeast of 10s ended after %v", took)
		}
	})
}
