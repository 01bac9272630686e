//go:build unix && proof

package failover

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

// After a restart, each waiting process costs a constant amount: its connections, a subscription, a
// join, and one poll after subscribing. A stalled machine adds polls, so this is a proof test.
func TestWaiterRecoveryLoadIsBounded(t *testing.T) {
	const waiters, commandsEach, connectionsEach, otherConnections = 100, 60, 3, 20
	server := servertest.Redis(t, servertest.RedisConfig{})
	var waiting atomic.Int64
	process := func() *redlatch.Locker {
		c := redis.NewClient(client.Patient(&redis.Options{Addr: server.Addr(), PoolSize: 1, DisableIdentity: true}))
		return newLocker(t, c, redlatch.Config{Observer: redlatch.Observer{Waiting: func(redlatch.Event) { waiting.Add(1) }}})
	}
	o := redlatch.Options{TTL: 10 * time.Minute}
	held, err := process().Lock(t.Context(), "n", o)
	if err != nil {
		t.Fatal(err)
	}
	held.Abandon() // or it would be restored
	var calls sync.WaitGroup
	t.Cleanup(calls.Wait)
	for range waiters {
		l := process()
		calls.Go(func() { _, _ = l.Lock(t.Context(), "n", o) })
	}
	servertest.Eventually(t, servertest.Patience, "the waiters to queue", func() bool { return waiting.Load() >= waiters })

	server.Restart()
	servertest.Eventually(t, servertest.Patience, "one waiter to acquire the lock and the others to queue", func() bool {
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
	if commands > commandsEach*waiters || connections > connectionsEach*waiters+otherConnections {
		t.Errorf("want at most %d commands and %d connections per waiter", commandsEach, connectionsEach)
	}
}
