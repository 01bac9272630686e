package redlatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

func TestLockAllCountsEveryLockAgainstMaxWait(t *testing.T) {
	const maxWait = 10 * time.Second
	for name, firstTakes := range map[string]time.Duration{
		"time is left":    maxWait / 2,
		"time is used up": maxWait,
		"time is overrun": 2 * maxWait,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memstore.New()
				rival := mustLock(t, locker(t, store, redlatch.Config{}), "b", redlatch.Options{})
				defer mustUnlock(t, rival)
				slow := redlatch.Observer{Acquired: func(redlatch.Event) { time.Sleep(firstTakes) }}
				l := locker(t, store, redlatch.Config{Observer: slow})
				ctx, cancel := context.WithTimeout(t.Context(), 10*maxWait)
				defer cancel()

				began := time.Now()
				_, err := l.LockAll(ctx, []string{"a", "b"}, redlatch.Options{MaxWait: maxWait})
				mustBe(t, err, redlatch.ErrHeld)
				if took, want := time.Since(began).Round(time.Second), max(maxWait, firstTakes); took != want {
					t.Errorf("LockAll took %v, want %v", took, want)
				}
			})
		})
	}
}
