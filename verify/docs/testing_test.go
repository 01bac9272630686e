package docs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/memstore"
)

// The examples in docs/testing.md.

func TestOneReportAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		here, there := locker(t, store), locker(t, store) // two hosts
		held, err := here.TryLock(t.Context(), "report", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := there.TryLock(t.Context(), "report", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("the second host: %v, want ErrHeld", err)
		}
		held.Abandon() // as if the host died
		time.Sleep(redlatch.DefaultTTL)
		again, err := there.TryLock(t.Context(), "report", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := again.Unlock(); err != nil {
			t.Error(err)
		}
	})
}

func TestUnresponsiveStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := drivertest.NewFaulty(memstore.New(), 1, drivertest.Faults{})
		locks := locker(t, store)
		held, err := locks.TryLock(t.Context(), "report", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		store.Set(drivertest.Faults{LoseRequest: 1}) // drop all further requests
		<-held.Context().Done()
		if cause := context.Cause(held.Context()); !errors.Is(cause, redlatch.ErrLost) {
			t.Errorf("cause = %v, want ErrLost", cause)
		}
		store.Set(drivertest.Faults{})
	})
}

func locker(t *testing.T, store driver.Store) *redlatch.Locker {
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}
