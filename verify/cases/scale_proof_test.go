//go:build proof && linux

package cases

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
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

// A process renews all of its many file locks in time. The files are in memory; see docs/stores/README.md
// for the cost of a disk.
func TestTenThousandFileLocks(t *testing.T) {
	t.Parallel()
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

// After a restart, each waiting process costs a constant amount: its connections, a subscription, a
// join, and one poll after subscribing. A stalled machine adds polls, so this is a proof test.
func TestWaiterRecoveryLoadIsBounded(t *testing.T) {
	const waiters, commandsEach, connectionsEach = 100, 60, 3
	server := startRedis(t)
	holder := defaultLocker(t, server)
	mustLock(t, holder, "n", redlatch.Options{TTL: long})
	var waiting atomic.Int64
	cfg := redlatch.Config{OnUnavailable: redlatch.Wait, Observer: redlatch.Observer{Waiting: func(redlatch.Event) { waiting.Add(1) }}}
	for range waiters {
		store := redisAt(t, &redis.Options{Addr: server.Addr(), PoolSize: 1, DisableIdentity: true})
		lockAsync(t.Context(), locker(t, store, cfg), "n", redlatch.Options{TTL: long})
	}
	eventually(t, "the waiters to queue", func() bool { return waiting.Load() >= waiters })

	server.Restart()
	eventually(t, "one waiter to acquire the lock and the others to queue", func() bool {
		queued, err := server.Do("ZCARD", "lock:{lock:n}\x02q")
		return err == nil && queued == int64(waiters-1)
	})
	commands := 0
	for name, n := range server.CommandStats() {
		if name != "zcard" {
			commands += n
		}
	}
	connections := strings.Count(servertest.MustDo(t, server, "CLIENT", "LIST").(string), "\n")
	t.Logf("%d commands and %d connections for %d waiters", commands, connections, waiters)
	if commands > commandsEach*waiters || connections > connectionsEach*waiters+20 {
		t.Errorf("want at most %d commands and %d connections per waiter", commandsEach, connectionsEach)
	}
}
