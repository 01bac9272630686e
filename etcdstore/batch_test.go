package etcdstore

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := newTaskGroup()
		defer tasks.close()
		var batches [][]int
		b := newBatcher(tasks, 2, func(ctx context.Context, _ string, reqs []int) ([]int, error) {
			batches = append(batches, reqs)
			time.Sleep(2 * time.Second)
			return reqs, ctx.Err()
		})
		var work sync.WaitGroup
		for i, tc := range []struct {
			timeout     time.Duration
			ok, crowded bool
		}{
			{timeout: time.Hour, ok: true},
			{timeout: time.Second},                    // before any batch has succeeded
			{timeout: 3 * time.Second, crowded: true}, // does not cancel the rest of its batch
			{timeout: time.Hour, ok: true},
			{timeout: time.Hour, ok: true},
		} {
			work.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
				defer cancel()
				got, err := b.do(ctx, "key", i)
				if (err == nil && got == i) != tc.ok || driver.Crowded(err) != tc.crowded {
					t.Errorf("request %d: result %d, error %v, crowded %v", i, got, err, driver.Crowded(err))
				}
			})
			synctest.Wait()
		}
		work.Wait()
		synctest.Wait()
		if got, want := fmt.Sprint(batches), "[[0] [2 3] [4]]"; got != want || len(b.queues) != 0 {
			t.Errorf("batches %s and %d queues, want %s and none", got, len(b.queues), want)
		}
	})
}
