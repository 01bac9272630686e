//go:build proof && linux

package filestore

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
)

func newLocker(t *testing.T, dir string) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(newStore(t, dir), redlatch.Config{OnUnavailable: redlatch.Wait})
	must(t, err)
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

func TestThousandsOfWaitersAllAcquireOneLock(t *testing.T) {
	for _, n := range []int{800, 2000} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			l := newLocker(t, t.TempDir())
			var all sync.WaitGroup
			for range n {
				all.Go(func() {
					err := l.Do(t.Context(), "n", redlatch.Options{TTL: time.Hour}, func(context.Context, *redlatch.Held) error { return nil })
					if err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
		})
	}
}

// A process renews all of its many file locks in time. The files are in memory; see docs/stores/files.md
// for the cost of a disk.
func TestTenThousandLocksAreRenewedInTime(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "redlatch-holds-")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	l := newLocker(t, dir)
	const n, ttl = 10_000, 15 * time.Second
	held := make([]*redlatch.Held, n)
	for i := range held {
		held[i], err = l.Lock(t.Context(), fmt.Sprint("n", i), redlatch.Options{TTL: ttl})
		must(t, err)
	}
	began := time.Now()
	elapsed.Pause(t.Context(), 3*ttl)
	var causes []error
	for _, h := range held {
		if !h.Valid() {
			causes = append(causes, context.Cause(h.Context()))
		}
	}
	if len(causes) > 0 {
		t.Errorf("%d of %d were lost within %v; the first: %v", len(causes), n, time.Since(began), causes[0])
	}
}
