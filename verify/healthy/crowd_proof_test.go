//go:build unix && proof

package healthy

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

// This load exceeds the capacity of a row in MySQL or PostgreSQL.
const (
	crowdTTL       = 5 * time.Second
	crowdRoundTrip = 20 * time.Millisecond
	crowdWaiters   = 60
)

// crowdParameters keeps the waiters below their server's connection limit.
var crowdParameters = map[string]string{"postgres": "&pool_max_conns=1", "mysql": "?pool_size=1"}

func TestWaitersDoNotCostTheHolderItsLock(t *testing.T) {
	client.Silence()
	for _, name := range []string{"redis", "postgres", "mysql", "etcd", "zookeeper"} {
		t.Run(name, func(t *testing.T) {
			url := services[name](t)(t, func(addr string) *path {
				return &path{Link: servertest.NewLink(t, addr, crowdRoundTrip/2)}
			})
			checkCrowd(t, url+crowdParameters[name])
		})
	}
}

// checkCrowd holds a lock for several leases while other clients wait, and then passes it on.
func checkCrowd(t *testing.T, url string) {
	const name = "crowded"
	o := redlatch.Options{TTL: crowdTTL, RetryFor: servertest.Patience}
	held, err := newLocker(t, openURL(t, url)).Lock(t.Context(), name, o)
	must(t, err)
	control, err := newLocker(t, openURL(t, url)).Lock(t.Context(), "control", o)
	must(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	var waiting, served atomic.Int64
	for range crowdWaiters {
		waiter := newWaiter(t, openURL(t, url), func() { waiting.Add(1) })
		work.Go(func() {
			// A waiter may fail. It counts only if it has acquired and released the lock.
			if waiter.Do(ctx, name, o, func(context.Context, *redlatch.Held) error { return nil }) == nil {
				served.Add(1)
			}
		})
		time.Sleep(100 * time.Millisecond) // as in a fleet that starts over a few seconds
	}
	awaitRenewals(held, time.Now().Add(5*crowdTTL))
	if err := control.Unlock(); err != nil {
		t.Fatalf("the machine is overloaded, because a lock without waiters failed: %v", err)
	}
	must(t, held.Unlock())
	t.Logf("%d of %d waiters joined the queue", waiting.Load(), crowdWaiters)
	if waiting.Load() < crowdWaiters/2 {
		t.Error("too few waiters joined the queue to load the store")
	}
	servertest.Eventually(t, servertest.Patience, "handoffs", func() bool { return served.Load() >= 3 })
}

// newWaiter returns a Locker that calls joined when it has joined a queue.
func newWaiter(t *testing.T, store driver.Store, joined func()) *redlatch.Locker {
	locks, err := redlatch.New(store, redlatch.Config{Observer: redlatch.Observer{Waiting: func(redlatch.Event) { joined() }}})
	must(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) }) // a waiter may fail to withdraw
	return locks
}
