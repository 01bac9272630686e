//go:build unix

package failover

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// startPair starts a master and one replica whose clocks can be set. They fail over only on request.
func startPair(t *testing.T) (servers *servertest.Replicated, replica *servertest.RedisServer) {
	t.Helper()
	servers = servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, DownAfter: time.Hour, Redis: servertest.RedisConfig{Clock: true}})
	return servers, servers.Nodes[1]
}

// newLocker returns a Locker that waits for no replica, and retries while the server is unavailable.
func newLocker(t *testing.T, c redis.UniversalClient, cfg redlatch.Config) *redlatch.Locker {
	t.Helper()
	store, err := redisstore.New(c, redisstore.Options{Replicas: redisstore.NoReplicas})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	cfg.OnUnavailable = redlatch.Wait
	l, err := redlatch.New(store, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(party{Locker: l, client: c}.close)
	return l
}

// lockThroughSentinels acquires "x" as a new process that does not wait for replicas.
func lockThroughSentinels(t *testing.T, servers *servertest.Replicated, cfg redlatch.Config, o redlatch.Options) *redlatch.Held {
	t.Helper()
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: servers.SentinelAddrs(), ContextTimeoutEnabled: true})
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	held, err := client.Lock(ctx, newLocker(t, c, cfg), "x", o)
	if err != nil {
		t.Fatal(err)
	}
	return held
}

func TestLockLostInAFailoverIsDetectedAndFencesIncrease(t *testing.T) {
	for name, loseLock := range map[string]func(*servertest.Replicated, *servertest.RedisServer){
		"the lock is not replicated":   func(servers *servertest.Replicated, _ *servertest.RedisServer) { servers.Cut(servers.Master()) },
		"the replica's clock is ahead": func(_ *servertest.Replicated, replica *servertest.RedisServer) { replica.ClockAhead(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers, replica := startPair(t)
			loseLock(servers, replica)
			// The holder is usually notified immediately. If its check reaches the old master instead,
			// it detects the loss at its next renewal, after 40 s.
			first := lockThroughSentinels(t, servers, redlatch.Config{}, redlatch.Options{TTL: 2 * time.Minute})
			servers.Moved(servers.FailOver())
			second := lockThroughSentinels(t, servers, redlatch.Config{}, redlatch.Options{TTL: time.Hour})
			if second.Fence() <= first.Fence() {
				t.Errorf("fence %d after %d", second.Fence(), first.Fence())
			}
			servertest.Eventually(t, servertest.Patience, "the first hold to end", func() bool { return first.Context().Err() != nil })
			if cause := context.Cause(first.Context()); !errors.Is(cause, redlatch.ErrLost) {
				t.Errorf("the first hold ended with %v, want ErrLost", cause)
			}
		})
	}
}
