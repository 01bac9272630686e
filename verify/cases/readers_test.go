//go:build unix

package cases

import (
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

// forEachSharedStore runs a test of readers or semaphores on Redis, files and memory. The Redis
// server's clock can be set.
func forEachSharedStore(t *testing.T, run func(t *testing.T, p backend)) {
	t.Parallel()
	t.Run("redisstore", func(t *testing.T) { t.Parallel(); run(t, onTimedRedis(t)) })
	t.Run("filestore", func(t *testing.T) { t.Parallel(); run(t, backend{dir: t.TempDir()}) })
	t.Run("memstore", func(t *testing.T) { t.Parallel(); inMemory(t, run) })
}

var reader = redlatch.Options{Shared: true, TTL: long}

// A reader that requests the write lock would deadlock with itself, and two such readers with each
// other.
func TestRW01UpgradeAndRW02ConcurrentUpgradesAreRejected(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		readers := map[*redlatch.Locker]*redlatch.Held{a: mustLock(t, a, "rw01", reader), b: mustLock(t, b, "rw01", reader)}
		for _, o := range []redlatch.Options{{}, {MaxWait: time.Hour}, {Reentrant: true}} {
			want := redlatch.ErrHeld
			if o.Reentrant {
				want = redlatch.ErrConflict // a shared hold cannot be reentered exclusively
			}
			var asking sync.WaitGroup
			for l, held := range readers {
				asking.Go(func() { // must return without a deadline
					_, err := l.Lock(held.Context(), "rw01", o)
					mustBe(t, err, want)
				})
			}
			asking.Wait()
		}
		queued(t, a, "rw01", 0)
		for _, held := range readers {
			mustUnlock(t, held)
		}
		mustUnlock(t, mustLock(t, a, "rw01", redlatch.Options{}))
	})
}
