package redlock

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// servers starts n durable servers, which may vote immediately.
func servers(t *testing.T, n int) []*servertest.RedisServer {
	t.Helper()
	var all []*servertest.RedisServer
	for range n {
		all = append(all, servertest.Redis(t, servertest.RedisConfig{Remembers: true}))
	}
	return all
}

// newQuorum returns one process's quorum store over servers or their relays.
func newQuorum[S interface{ Addr() string }](t *testing.T, servers []S, o quorum.Options) *quorum.Store {
	t.Helper()
	client.Silence()
	var members []quorum.Member
	for _, s := range servers {
		c := redis.NewClient(&redis.Options{
			Addr: s.Addr(), MaxRetries: -1,
			DialTimeout: servertest.Patience, ReadTimeout: servertest.Patience, WriteTimeout: servertest.Patience,
		})
		store, err := redisstore.New(c, redisstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		members = append(members, quorum.Member{Name: s.Addr(), Store: store})
	}
	s, err := quorum.New(members, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func locker[S interface{ Addr() string }](t *testing.T, servers []S, o quorum.Options) *redlatch.Locker {
	t.Helper()
	s := newQuorum(t, servers, o)
	l, err := redlatch.New(client.Unhurried(s), redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = l.Close(context.Background())
		_ = s.Close()
	})
	return l
}

func TestConformance(t *testing.T) {
	drivertest.Run(t, "quorum/redis", func(t *testing.T) func() driver.Store {
		all := servers(t, 3)
		return func() driver.Store {
			return newQuorum(t, all, quorum.Options{LongestTTL: time.Hour, NodeTimeout: servertest.Patience})
		}
	})
}

// With one of five servers down and one unresponsive, Lock and Unlock succeed and leak nothing. The
// node timeout is ten minutes, so a call that waited for the unresponsive server would fail the
// test.
func TestOneServerDownAndOneUnresponsive(t *testing.T) {
	all := servers(t, 5)
	l := locker(t, all, quorum.Options{NodeTimeout: 10 * time.Minute, LongestTTL: time.Hour})
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	pair := func() {
		t.Helper()
		held, err := l.Lock(ctx, "x", redlatch.Options{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
	}
	pair()
	all[0].Kill()
	all[1].Stop()
	for range 10 {
		pair()
	}
	all[1].Continue()
	released(t, all[1:])
}

// released waits until no server has the lock. Unlock waits only for a majority.
func released(t *testing.T, all []*servertest.RedisServer) {
	t.Helper()
	servertest.Eventually(t, servertest.Patience, "all servers to release the lock", func() bool {
		for _, s := range all {
			if n, err := s.Do("EXISTS", "lock:x"); err != nil || n != int64(0) {
				return false
			}
		}
		return true
	})
}

// If a majority is unavailable, the error includes each failed server's error.
func TestNoQuorum(t *testing.T) {
	all := servers(t, 3)
	l := locker(t, all, quorum.Options{NodeTimeout: servertest.Patience})
	all[0].Kill()
	all[1].Kill()
	_, err := l.TryLock(t.Context(), "x", redlatch.Options{})
	var none *quorum.NoQuorumError
	if !errors.Is(err, redlatch.ErrUnavailable) || !errors.As(err, &none) || len(none.Nodes) != 2 {
		t.Fatalf("%v", err)
	}
	for i, n := range none.Nodes {
		if n.Node != all[i].Addr() || n.Err == nil {
			t.Errorf("server %d is %s: %v", i, n.Node, n.Err)
		}
	}
}

// A server that may have lost locks in a restart does not vote until the maximum TTL has passed.
func TestARestartedServerDoesNotVote(t *testing.T) {
	all := servers(t, 3)
	try := func(longest time.Duration) error {
		l := locker(t, all, quorum.Options{LongestTTL: longest, NodeTimeout: servertest.Patience})
		held, err := l.TryLock(t.Context(), "x", redlatch.Options{TTL: longest})
		if err == nil {
			_ = held.Unlock() // the lease may have expired
		}
		return err
	}
	if err := try(time.Hour); err != nil {
		t.Errorf("TryLock on durable servers: %v", err)
	}
	released(t, all) // otherwise a server could restart with the lock still held
	all[0].Restart("--appendfsync", "everysec")
	all[1].Restart("--appendfsync", "everysec")
	if err := try(time.Hour); !errors.Is(err, redlatch.ErrUnavailable) {
		t.Errorf("TryLock after two of three servers restarted = %v, want ErrUnavailable", err)
	}
	servertest.Eventually(t, servertest.Patience, "the restarted servers to vote", func() bool { return try(2*time.Second) == nil })
}
