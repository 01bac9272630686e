package docs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/memstore"
)

// The example in docs/testing.md.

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

func locker(t *testing.T, store driver.Store) *redlatch.Locker {
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close(context.Background()) }) // t.Context is canceled by then
	return locks
}
