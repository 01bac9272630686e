//go:build proof && linux

package cases

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/elapsed"
)

// Every waiter eventually acquires a heavily contended file lock.
func TestThousandsOfWaitersOnOneFile(t *testing.T) {
	for _, n := range []int{800, 2000} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			s, err := filestore.New(t.TempDir(), filestore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			l := locker(t, s, redlatch.Config{})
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

// A process renews all of its many file locks in time. The files are in memory; see docs/stores.md
// for the cost of a disk.
func TestTenThousandFileLocks(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "redlatch-holds-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s, err := filestore.New(dir, filestore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	l := locker(t, s, redlatch.Config{})
	const n, ttl = 10_000, 15 * time.Second
	held := make([]*redlatch.Held, n)
	for i := range held {
		if held[i], err = l.Lock(t.Context(), fmt.Sprint("n", i), redlatch.Options{TTL: ttl}); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	elapsed.Pause(t.Context(), 3*ttl)
	lost := 0
	for _, h := range held {
		if !h.Valid() {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d were lost within %v", lost, n, time.Since(began))
	}
}
