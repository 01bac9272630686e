package redlatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

func TestReentrancyThroughTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		re := redlatch.Options{Reentrant: true}
		outer := mustLock(t, a, "x", redlatch.Options{})

		_, err := a.Lock(outer.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrHeld) // fails immediately instead of deadlocking
		inner, err := a.Lock(outer.Context(), "x", re)
		if err != nil {
			t.Fatal(err)
		}
		if inner.Fence() != outer.Fence() || inner.Token() != outer.Token() {
			t.Errorf("fence %d inside %d", inner.Fence(), outer.Fence())
		}
		inmost, err := a.TryLock(inner.Context(), "x", re)
		if err != nil {
			t.Fatal(err)
		}
		other, err := a.TryLock(outer.Context(), "y", re) // another name is another lock
		if err != nil {
			t.Fatal(err)
		}
		mustUnlock(t, other)

		_, err = a.TryLock(t.Context(), "x", re) // not under the hold's context
		mustBe(t, err, redlatch.ErrHeld)
		_, err = b.TryLock(outer.Context(), "x", re) // not this Locker's
		mustBe(t, err, redlatch.ErrHeld)

		mustUnlock(t, outer) // the order of releases does not matter
		mustUnlock(t, inner)
		mustBe(t, inner.Unlock(), redlatch.ErrNotHeld)
		if !inmost.Valid() {
			t.Error("the last hold ended with the others")
		}
		_, err = b.TryLock(t.Context(), "x", re)
		mustBe(t, err, redlatch.ErrHeld)
		mustUnlock(t, inmost)
		mustUnlock(t, mustLock(t, b, "x", re))
	})
}

// A reader that waits for the write lock would deadlock with itself.
func TestReaderCannotWaitForTheWriteLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		reader := mustLock(t, a, "x", redlatch.Options{Shared: true})
		joins := m.joins.Load()
		_, err := a.Lock(reader.Context(), "x", redlatch.Options{MaxWait: time.Hour})
		mustBe(t, err, redlatch.ErrHeld)
		if m.joins.Load() != joins {
			t.Error("the writer was queued")
		}
	})
}

func TestReentrancyEndsWithALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		outer := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		m.set(func(m *faultyStore) { m.down = true })
		awaitLoss(t, outer)
		m.set(func(m *faultyStore) { m.down = false })
		_, err := a.Lock(outer.Context(), "x", redlatch.Options{Reentrant: true})
		mustBe(t, err, redlatch.ErrLost)
		mustBe(t, outer.Unlock(), redlatch.ErrLost)
	})
}

func TestEndedHoldCannotBeReentered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &faultyStore{Store: memstore.New()}
		a := locker(t, m, redlatch.Config{KeepOnClose: true})
		inside := redlatch.Options{Reentrant: true, MaxWait: time.Second}

		held := mustLock(t, a, "x", redlatch.Options{})
		ctx := held.Context()
		m.set(func(m *faultyStore) { m.mute = true })
		mustBe(t, held.Unlock(), redlatch.ErrUnavailable)
		m.set(func(m *faultyStore) { m.mute = false })
		if _, err := a.Lock(ctx, "x", inside); err == nil {
			t.Error("reentered a hold whose release had started")
		}
		cancelled, cancel := context.WithCancel(t.Context())
		outer := mustLock(t, a, "y", redlatch.Options{})
		ctx = context.WithValue(outer.Context(), struct{ k int }{}, nil)
		cancel()
		if _, err := a.Lock(cancelled, "y", inside); err == nil {
			t.Error("locked with a canceled context")
		}
		if err := a.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		_, err := a.Lock(context.WithoutCancel(ctx), "y", inside)
		mustBe(t, err, redlatch.ErrClosed)
	})
}

func TestReentryCannotExceedTheOuterHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		for _, test := range []struct {
			desc         string
			outer, inner redlatch.Options
			refused      error
		}{
			{"the same slots", redlatch.Options{Slots: 3, Weight: 2}, redlatch.Options{Slots: 3}, nil},
			{"more slots", redlatch.Options{Slots: 3}, redlatch.Options{Slots: 3, Weight: 3}, redlatch.ErrConflict},
			{"a different size", redlatch.Options{Slots: 3}, redlatch.Options{Slots: 7}, redlatch.ErrConflict},
			{"a writer inside a reader", redlatch.Options{Shared: true}, redlatch.Options{}, redlatch.ErrConflict},
			{"a reader inside a writer", redlatch.Options{}, redlatch.Options{Shared: true}, nil},
			{"slots inside a writer", redlatch.Options{}, redlatch.Options{Slots: 2}, redlatch.ErrConflict},
			{"a longer HoldAtLeast", redlatch.Options{HoldAtLeast: time.Second}, redlatch.Options{HoldAtLeast: time.Minute}, redlatch.ErrInvalid},
			{"the same HoldAtLeast", redlatch.Options{HoldAtLeast: time.Second}, redlatch.Options{HoldAtLeast: time.Second}, nil},
			{"MaxHold inside an unlimited hold", redlatch.Options{}, redlatch.Options{MaxHold: time.Minute}, redlatch.ErrInvalid},
			{"with a longer margin", redlatch.Options{}, redlatch.Options{StopMargin: time.Second}, redlatch.ErrInvalid},
			{"with another lease", redlatch.Options{}, redlatch.Options{TTL: time.Minute}, nil},
		} {
			held := mustLock(t, a, test.desc, test.outer)
			test.inner.Reentrant = true
			inner, err := a.Lock(held.Context(), test.desc, test.inner)
			if test.refused != nil {
				mustBe(t, err, test.refused)
			} else if err != nil {
				t.Errorf("%s: %v", test.desc, err)
			} else {
				mustUnlock(t, inner)
			}
			mustUnlock(t, held)
		}
	})
}
