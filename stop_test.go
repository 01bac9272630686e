package redlatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

// backgroundCall is a function that runs in its own goroutine of a synctest bubble.
type backgroundCall chan error

// startCall runs f until it blocks.
func startCall(f func() error) backgroundCall {
	c := make(backgroundCall, 1)
	go func() { c <- f() }()
	synctest.Wait()
	return c
}

func startShutdown(t *testing.T, l *redlatch.Locker) backgroundCall {
	return startCall(func() error { return l.Shutdown(t.Context()) })
}

// startHold acquires the lock "x" and holds it for d.
func startHold(ctx context.Context, l *redlatch.Locker, d time.Duration) backgroundCall {
	return startCall(func() error {
		return l.Do(ctx, "x", redlatch.Options{TTL: ttl}, func(ctx context.Context, _ *redlatch.Held) error {
			time.Sleep(d)
			return ctx.Err()
		})
	})
}

// mustReturn checks that the call returns want before any more time passes.
func (c backgroundCall) mustReturn(t *testing.T, want error) {
	t.Helper()
	synctest.Wait()
	if len(c) == 0 {
		t.Fatalf("the call is still blocked, want %v", want)
	}
	mustBe(t, <-c, want)
}

func (c backgroundCall) mustBlock(t *testing.T) {
	t.Helper()
	synctest.Wait()
	if len(c) > 0 {
		t.Fatalf("the call returned early: %v", <-c)
	}
}

func TestShutdownLetsHoldersFinish(t *testing.T) {
	for name, end := range map[string]func(*redlatch.Held) error{
		"Unlock":  (*redlatch.Held).Unlock,
		"Seal":    func(h *redlatch.Held) error { return h.Seal(time.Minute, "") },
		"Abandon": func(h *redlatch.Held) error { h.Abandon(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
				first, second := startShutdown(t, a), startShutdown(t, a)
				time.Sleep(10 * ttl)
				first.mustBlock(t)
				mustBe(t, held.Context().Err(), nil)
				mustBe(t, held.Renew(t.Context(), 0), nil)
				_, err := b.TryLock(t.Context(), "x", redlatch.Options{})
				mustBe(t, err, redlatch.ErrHeld)

				mustBe(t, end(held), nil)
				first.mustReturn(t, nil)
				second.mustReturn(t, nil)
				startShutdown(t, a).mustReturn(t, nil)
			})
		})
	}
}

func TestShutdownCancelsWaitsAndRejectsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		ctx, o := t.Context(), redlatch.Options{}
		own, other := mustLock(t, a, "own", o), mustLock(t, b, "x", o)
		direct, local := startHold(ctx, a, 0), startHold(ctx, a, 0)
		all := startCall(func() error {
			_, err := a.LockAll(ctx, []string{"w", "x"}, o)
			return err
		})
		shutdown := startShutdown(t, a)
		for _, wait := range []backgroundCall{direct, local, all} {
			wait.mustReturn(t, redlatch.ErrClosed)
		}
		_, err := a.TryLock(ctx, "free", o)
		mustBe(t, err, redlatch.ErrClosed)
		_, err = a.Lock(other.Context(), "free", o) // a hold of another Locker
		mustBe(t, err, redlatch.ErrClosed)
		_, err = a.Resume(ctx, "x", other.Token(), o)
		mustBe(t, err, redlatch.ErrClosed)

		mustUnlock(t, other)
		mustBeFreeSoon(t, b, "w")
		mustBeFreeSoon(t, b, "x")
		shutdown.mustBlock(t)
		mustUnlock(t, own)
		shutdown.mustReturn(t, nil)
	})
}

func TestShutdownTimeoutReleasesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		mustBe(t, a.Shutdown(ctx), context.DeadlineExceeded)
		time.Sleep(10 * ttl)
		mustBe(t, held.Context().Err(), nil)

		again := startShutdown(t, a)
		mustBe(t, a.Close(t.Context()), nil)
		again.mustReturn(t, nil)
		mustBe(t, context.Cause(held.Context()), redlatch.ErrClosed)
		mustBeFreeSoon(t, b, "x")
	})
}

func TestShutdownAdmitsRequestsOfHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		outer := mustLock(t, a, "x", redlatch.Options{})
		all := must(a.LockAll(t.Context(), []string{"y", "z"}, redlatch.Options{}))
		shutdown := startShutdown(t, a)
		reentered := must(a.Lock(outer.Context(), "x", redlatch.Options{Reentrant: true}))
		nested := must(a.Lock(all.Context(), "nested", redlatch.Options{}))
		mustUnlock(t, outer)
		mustUnlock(t, all)
		mustUnlock(t, nested)
		_, err := a.Lock(context.WithoutCancel(nested.Context()), "late", redlatch.Options{})
		mustBe(t, err, redlatch.ErrClosed)

		shutdown.mustBlock(t)
		mustUnlock(t, reentered)
		shutdown.mustReturn(t, nil)
	})
}

func TestShutdownKeepsWaitsOfHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		outer, other := mustLock(t, a, "outer", redlatch.Options{}), mustLock(t, b, "x", redlatch.Options{})
		direct := startHold(outer.Context(), a, 0)
		unrelated, local := startHold(t.Context(), a, 0), startHold(outer.Context(), a, 0) // these share a claim
		shutdown := startShutdown(t, a)
		unrelated.mustReturn(t, redlatch.ErrClosed)
		mustUnlock(t, other)
		direct.mustReturn(t, nil)
		local.mustReturn(t, nil)
		mustUnlock(t, outer)
		shutdown.mustReturn(t, nil)
	})
}

func TestShutdownWaitsForHandedOffHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, store := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		ctx := t.Context()
		short, long, waiter := startHold(ctx, a, 0), startHold(ctx, a, 10*ttl), startHold(ctx, a, 0)
		mustUnlock(t, first)
		short.mustReturn(t, nil)
		if n := store.leaves.Load(); n != 1 {
			t.Fatalf("%d releases reached the store, want 1 and a handoff", n)
		}
		shutdown := startShutdown(t, a)
		waiter.mustReturn(t, redlatch.ErrClosed)
		shutdown.mustBlock(t)
		mustBe(t, <-long, nil)
		shutdown.mustReturn(t, nil)
		mustBeFreeSoon(t, b, "x")
	})
}

func TestShutdownWaitsForGrantInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, store := pair(t)
		store.set(func(m *faultyStore) { m.late = 10 * time.Millisecond })
		work := startHold(t.Context(), a, ttl)
		mustBe(t, a.Shutdown(t.Context()), nil)
		work.mustReturn(t, nil)
	})
}

// The store still has this lock, so a release would admit another holder before the work stops.
func TestShutdownWaitsForLostHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{MaxHold: time.Second})
		shutdown := startShutdown(t, a)
		awaitLoss(t, held)
		shutdown.mustBlock(t)
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		shutdown.mustReturn(t, nil)
	})
}

func TestShutdownEndsAfterFailedRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, store := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour})
		shutdown := startShutdown(t, a)
		store.set(func(m *faultyStore) { m.hung = true })
		mustBe(t, held.Unlock(), redlatch.ErrUnavailable)
		time.Sleep(4 * time.Second)
		shutdown.mustReturn(t, nil)
	})
}

func TestShutdownLetsRecipesRecordResults(t *testing.T) {
	type job = func(context.Context) (string, error)
	for name, do := range map[string]func(context.Context, *redlatch.Locker, job) (string, error){
		"once": func(ctx context.Context, l *redlatch.Locker, f job) (string, error) {
			return once.Do(ctx, l, "x", once.Every(time.Hour), once.Options{Wait: true},
				func(ctx context.Context, _ *redlatch.Held) (string, error) { return f(ctx) })
		},
		"flight": func(ctx context.Context, l *redlatch.Locker, f job) (string, error) {
			return must(flight.New(l, flight.Options{})).Do(ctx, "x", time.Hour, f)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				call := func() error {
					_, err := do(t.Context(), a, func(ctx context.Context) (string, error) {
						time.Sleep(50 * time.Second)
						return "first", ctx.Err()
					})
					return err
				}
				running, waiting := startCall(call), startCall(call)
				mustBe(t, a.Shutdown(t.Context()), nil)
				running.mustReturn(t, nil)
				waiting.mustReturn(t, redlatch.ErrClosed)
				if got, err := do(t.Context(), b, func(context.Context) (string, error) { return "second", nil }); got != "first" {
					t.Errorf("got %q, %v; want the recorded result", got, err)
				}
			})
		})
	}
}

func TestShutdownEndsCampaignButNotTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		campaign := func() error {
			return elect.Run(ctx, a, "x", elect.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
				<-ctx.Done()
				return nil
			})
		}
		leader, candidate := startCall(campaign), startCall(campaign)
		shutdown := startShutdown(t, a)
		candidate.mustReturn(t, redlatch.ErrClosed)
		leader.mustBlock(t)
		cancel()
		leader.mustReturn(t, context.Canceled)
		shutdown.mustReturn(t, nil)
	})
}

func TestCloseEndsWaitersAndReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		l := locker(t, store, redlatch.Config{})
		other := locker(t, store, redlatch.Config{})
		blocker := mustLock(t, other, "busy", redlatch.Options{})
		var holds []*redlatch.Held
		for _, name := range []string{"a", "b", "c"} {
			holds = append(holds, mustLock(t, l, name, redlatch.Options{}))
		}
		waits := make(chan error, 1)
		go func() {
			_, err := l.Lock(t.Context(), "busy", redlatch.Options{})
			waits <- err
		}()
		synctest.Wait()
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		mustBe(t, <-waits, redlatch.ErrClosed)
		for _, held := range holds {
			if held.Context().Err() == nil {
				t.Errorf("%s is still valid", held.Name())
			}
			free, err := other.TryLock(t.Context(), held.Name(), redlatch.Options{})
			if err != nil {
				t.Errorf("%s was not released: %v", held.Name(), err)
				continue
			}
			mustUnlock(t, free)
		}
		q, err := other.Inspect(t.Context(), "busy")
		if err != nil || len(q.Waiters()) != 0 {
			t.Errorf("%d waiters left (%v)", len(q.Waiters()), err)
		}
		mustUnlock(t, blocker)
		if err := l.Close(t.Context()); err != nil {
			t.Errorf("closed twice: %v", err)
		}
	})
}

func TestCloseReleasesAHoldPastMaxHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		l := locker(t, store, redlatch.Config{})
		held := mustLock(t, l, "x", redlatch.Options{TTL: time.Minute, MaxHold: time.Second})
		if loss := awaitLoss(t, held); loss.Why != lease.HeldTooLong {
			t.Errorf("lost because %v", &loss)
		}
		if err := l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if q, err := store.Inspect(t.Context(), "x"); err != nil || len(q.Claims) != 0 {
			t.Errorf("%d claims are left, error %v", len(q.Claims), err)
		}
	})
}

// A program may exit when Close returns, which would drop a release in flight.
func TestCloseWaitsForAnUnlockInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		m.set(func(m *faultyStore) {
			m.before = func(ctx context.Context, verb string) {
				if verb == "leave" {
					time.Sleep(500 * time.Millisecond)
				}
			}
		})
		unlocked := make(chan error, 1)
		go func() { unlocked <- held.Unlock() }()
		synctest.Wait()
		if err := a.Close(t.Context()); err != nil {
			t.Error(err)
		}
		free, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Errorf("the lock is still held after Close: %v", err)
		} else {
			mustUnlock(t, free)
		}
		if err := <-unlocked; err != nil {
			t.Error(err)
		}
	})
}

func TestCloseIsBoundedByItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &faultyStore{Store: memstore.New()}
		l, err := redlatch.New(m, redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		mustLock(t, l, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.hung = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		mustBe(t, l.Close(ctx), context.DeadlineExceeded)
		if took := time.Since(start); took > 1100*time.Millisecond {
			t.Errorf("took %v", took)
		}
		m.set(func(m *faultyStore) { m.hung = false })
		_ = l.Close(t.Context())
	})
}
