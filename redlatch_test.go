package redlatch_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestNewRejectsAStoreWithoutRequiredFeatures(t *testing.T) {
	_, err := redlatch.New(weak{memstore.New()}, redlatch.Config{Require: driver.Features{Fence: true, FIFO: true}})
	mustBe(t, err, redlatch.ErrUnsupported)
	if !strings.Contains(err.Error(), "fencing tokens, FIFO ordering") {
		t.Errorf("message: %v", err)
	}
	l := locker(t, weak{memstore.New()}, redlatch.Config{})
	_, err = l.Lock(t.Context(), "x", redlatch.Options{Shared: true})
	mustBe(t, err, redlatch.ErrUnsupported)
	_, err = l.Lock(t.Context(), "x", redlatch.Options{HoldAtLeast: time.Second})
	mustBe(t, err, redlatch.ErrUnsupported)
}

type weak struct{ driver.Store }

func (weak) Features() driver.Features { return driver.Features{Modes: []lease.Mode{lease.Exclusive}} }

func TestPrefixAppliesToEveryName(t *testing.T) {
	store := memstore.New()
	a := locker(t, store, redlatch.Config{Prefix: "prod/"})
	b := locker(t, store, redlatch.Config{})
	held := mustLock(t, a, "x", redlatch.Options{})
	_, err := b.TryLock(t.Context(), "prod/x", redlatch.Options{})
	mustBe(t, err, redlatch.ErrHeld)
	for name, err := range a.Names(t.Context(), "") {
		if name != "x" || err != nil {
			t.Errorf("listed %q, %v", name, err)
		}
	}
	if held.Name() != "x" {
		t.Errorf("name %q", held.Name())
	}
	mustUnlock(t, held)
}

func TestPrefixAppliesToOtherProcessesLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		holder, l := locker(t, store, redlatch.Config{}), locker(t, store, redlatch.Config{Prefix: "prod/"})
		held := mustLock(t, holder, "prod/x", redlatch.Options{})
		if q, err := l.Inspect(t.Context(), "x"); err != nil || len(q.Holders()) != 1 {
			t.Errorf("Inspect = %+v, %v; want one holder", q, err)
		}
		must(l.Resume(t.Context(), "x", held.Token(), redlatch.Options{})).Abandon()
		if err := l.Release(t.Context(), "x", held.Token()); err != nil {
			t.Errorf("Release: %v", err)
		}
		mustBe(t, held.Unlock(), redlatch.ErrLost)

		held = mustLock(t, holder, "prod/x", redlatch.Options{})
		must(l.Break(t.Context(), "x", redlatch.BreakOptions{Now: true}))
		awaitLoss(t, held)
		_, err := l.Break(t.Context(), "x", redlatch.BreakOptions{})
		mustBe(t, err, redlatch.ErrNotHeld)
	})
}

func TestDoRunsNothingWithoutTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		mustLock(t, b, "x", redlatch.Options{})
		err := a.Do(t.Context(), "x", redlatch.Options{MaxAttempts: 1}, func(context.Context, *redlatch.Held) error {
			t.Error("the function ran without the lock")
			return nil
		})
		mustBe(t, err, redlatch.ErrHeld)
	})
}

func TestDoRunsNothingAfterALossDuringACallback(t *testing.T) {
	for _, callback := range []string{"Waited", "Acquired"} {
		t.Run(callback, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, rival, store := pair(t)
				var taken *redlatch.Held
				loseLock := func(redlatch.Event) {
					store.set(func(m *faultyStore) { m.down = true })
					taken = mustLock(t, rival, "x", redlatch.Options{})
					store.set(func(m *faultyStore) { m.down = false })
				}
				observer := redlatch.Observer{Waited: loseLock}
				if callback == "Acquired" {
					observer = redlatch.Observer{Acquired: loseLock}
				}
				first := mustLock(t, rival, "x", redlatch.Options{})
				time.AfterFunc(time.Second, func() { _ = first.Unlock() })

				l := locker(t, store, redlatch.Config{Observer: observer})
				err := l.Do(t.Context(), "x", redlatch.Options{}, mustNotRun(t))
				mustBe(t, err, redlatch.ErrLost)
				mustUnlock(t, taken)
			})
		})
	}
}

// The store still has the claim, so a release with HoldAtLeast would block the next attempt.
func TestDoThatRunsNothingIgnoresHoldAtLeast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, rival, store := pair(t)
		outlastTrust := func(redlatch.Event) { time.Sleep(trustOf(ttl)) }
		l := locker(t, store, redlatch.Config{Observer: redlatch.Observer{Acquired: outlastTrust}})
		err := l.Do(t.Context(), "x", redlatch.Options{TTL: ttl, NoRenew: true, HoldAtLeast: time.Hour}, mustNotRun(t))
		mustBe(t, err, redlatch.ErrLost)
		mustUnlock(t, mustLock(t, rival, "x", redlatch.Options{MaxWait: ttl}))
	})
}

// mustNotRun returns a function for Do that fails the test.
func mustNotRun(t *testing.T) func(context.Context, *redlatch.Held) error {
	return func(context.Context, *redlatch.Held) error {
		t.Error("Do called its function without the lock")
		return nil
	}
}

func TestDoReturnsTheErrorOfFn(t *testing.T) {
	a, _, _ := pair(t)
	mine := errors.New("mine")
	err := a.Do(t.Context(), "x", redlatch.Options{}, func(context.Context, *redlatch.Held) error { return mine })
	if err != mine { //nolint:errorlint // the very same, not wrapped
		t.Errorf("got %v, want fn's error unwrapped", err)
	}
}

func TestRule3DoContextEndsWithCallerOrHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		stop := errors.New("stop")
		ctx, cancel := context.WithCancelCause(t.Context())
		err := a.Do(ctx, "x", redlatch.Options{TTL: ttl}, func(inner context.Context, held *redlatch.Held) error {
			cancel(stop)
			mustEnd(t, inner)
			if !held.Valid() {
				t.Error("canceling the caller's context ended the hold")
			}
			return context.Cause(inner)
		})
		mustBe(t, err, stop)
		mustNotBe(t, err, redlatch.ErrLost)

		for _, returned := range []error{nil, errors.New("fn's own")} { // nil means that fn ignores the loss
			err = a.Do(t.Context(), "x", redlatch.Options{TTL: ttl}, func(inner context.Context, _ *redlatch.Held) error {
				m.set(func(m *faultyStore) { m.down = true })
				mustEnd(t, inner)
				m.set(func(m *faultyStore) { m.down = false })
				return returned
			})
			mustBe(t, err, redlatch.ErrLost)
			if returned != nil {
				mustBe(t, err, returned)
			}
		}

		deadline, cancel2 := context.WithTimeout(t.Context(), time.Second)
		defer cancel2()
		err = a.Do(deadline, "x", redlatch.Options{TTL: ttl}, func(inner context.Context, _ *redlatch.Held) error {
			if _, ok := inner.Deadline(); !ok {
				t.Error("the caller's deadline is not visible to fn")
			}
			mustEnd(t, inner)
			return inner.Err()
		})
		mustBe(t, err, context.DeadlineExceeded)
	})
}

func TestRule4ReleaseOutlivesTheCallersContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		ctx, cancel := context.WithCancel(t.Context())
		err := a.Do(ctx, "x", redlatch.Options{}, func(context.Context, *redlatch.Held) error {
			cancel()
			return nil
		})
		if err != nil {
			t.Errorf("release after the caller's context ended: %v", err)
		}
		held, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatalf("the lock was left behind: %v", err)
		}
		mustUnlock(t, held)
	})
}

// The work is done, and a caller that saw ErrUnavailable would repeat it.
func TestDoReturnsErrNotReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		failed := errors.New("fn")
		for _, fails := range []error{nil, failed} {
			err := a.Do(t.Context(), "x", redlatch.Options{}, func(context.Context, *redlatch.Held) error {
				m.set(func(m *faultyStore) { m.mute = true })
				return fails
			})
			m.set(func(m *faultyStore) { m.mute = false })
			mustBe(t, err, redlatch.ErrNotReleased)
			mustNotBe(t, err, redlatch.ErrUnavailable, redlatch.ErrHeld, redlatch.ErrLost)
			if errors.Is(err, failed) != (fails != nil) {
				t.Errorf("%v, and fn returned %v", err, fails)
			}
			if fails != nil && !strings.HasPrefix(err.Error(), fails.Error()) {
				t.Errorf("%q does not begin with the error of fn", err)
			}
			mustUnlock(t, mustLock(t, a, "x", redlatch.Options{})) // released in the background
		}
	})
}

func TestDoReportsALossAfterClose(t *testing.T) {
	for _, keep := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := &faultyStore{Store: memstore.New()}
			l := locker(t, m, redlatch.Config{KeepOnClose: keep})
			err := l.Do(t.Context(), "x", redlatch.Options{TTL: ttl}, func(ctx context.Context, _ *redlatch.Held) error {
				m.set(func(m *faultyStore) { m.down = true })
				mustEnd(t, ctx)
				m.set(func(m *faultyStore) { m.down = false })
				return l.Close(context.WithoutCancel(ctx))
			})
			mustBe(t, err, redlatch.ErrLost)
		})
	}
}

func TestDoReleasesAndPropagatesAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		func() {
			defer func() {
				if got := recover(); got != "boom" {
					t.Errorf("recovered %v, want boom", got)
				}
			}()
			_ = a.Do(t.Context(), "x", redlatch.Options{}, func(context.Context, *redlatch.Held) error { panic("boom") })
		}()
		held, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatalf("held after the panic: %v", err)
		}
		mustUnlock(t, held)

		var gone sync.WaitGroup
		gone.Go(func() {
			_ = a.Do(t.Context(), "x", redlatch.Options{}, func(context.Context, *redlatch.Held) error { runtime.Goexit(); return nil })
		})
		gone.Wait()
		if held, err = b.TryLock(t.Context(), "x", redlatch.Options{}); err != nil {
			t.Fatalf("held after Goexit: %v", err)
		}
		mustUnlock(t, held)
	})
}

// Work can continue briefly after Close releases its lock, so it must be reported as a loss.
func TestDoReportsAReleaseByClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		l := locker(t, store, redlatch.Config{})
		next := locker(t, store, redlatch.Config{})
		done := make(chan error, 1)
		go func() {
			done <- l.Do(t.Context(), "x", redlatch.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
				<-ctx.Done()
				held := mustLock(t, next, "x", redlatch.Options{})
				mustUnlock(t, held)
				return nil
			})
		}()
		synctest.Wait()
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
		err := <-done
		for _, kind := range []error{redlatch.ErrLost, redlatch.ErrClosed, redlatch.ErrNotHeld} {
			mustBe(t, err, kind)
		}
	})
}

func TestNewRequiresTheNamespaceOfTheEnvironment(t *testing.T) {
	for _, test := range []struct {
		variable, prefix string
		wantErr          bool
	}{
		{"shop", "", true},
		{"shop", "shop", true},
		{"shop", "orders/", true},
		{"shop", "shop/", false},
		{"shop", "shop/orders/", false},
		{`"shop"` + "\r", "shop/", false}, // as an environment file can leave it
		{"", "", false},
	} {
		t.Setenv("REDLATCH_NAMESPACE", test.variable)
		locks, err := redlatch.New(memstore.New(), redlatch.Config{Prefix: test.prefix})
		if err == nil {
			_ = locks.Close(t.Context())
		}
		hasRemedy := errors.Is(err, redlatch.ErrInvalid) && strings.Contains(err.Error(), `begin Prefix with "shop/"`)
		if (err != nil) != test.wantErr || hasRemedy != test.wantErr {
			t.Errorf("%+v: err = %v", test, err)
		}
	}
}
