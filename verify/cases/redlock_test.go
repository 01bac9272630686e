//go:build unix

package cases

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/verify/client"
)

// voters starts durable servers, which may vote immediately after starting.
func voters(t *testing.T, n int) []backend {
	t.Helper()
	var all []backend
	for range n {
		all = append(all, backend{server: servertest.Redis(t, servertest.RedisConfig{Remembers: true})})
	}
	return all
}

func addrs(all []backend) []string {
	var list []string
	for _, p := range all {
		list = append(list, p.server.Addr())
	}
	return list
}

// quorumAt returns a quorum of the servers at addrs, with long timeouts.
func quorumAt(t *testing.T, o quorum.Options, addrs ...string) *quorum.Store {
	t.Helper()
	o.NodeTimeout = testTimeout
	var members []quorum.Member
	for _, addr := range addrs {
		members = append(members, quorum.Member{Name: addr, Store: redisAt(t, &redis.Options{Addr: addr, MaxRetries: -1})})
	}
	s, err := quorum.New(members, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	servertest.Eventually(t, testTimeout, what, ok)
}

// A holds the lock on three of five servers, and one of them restarts empty. Its vote and the other
// two would make a second holder.
func TestRQ02RestartedServerDoesNotVote(t *testing.T) {
	t.Parallel()
	var all []backend
	for range 5 {
		all = append(all, onRedis(t))
	}
	const longest = 5 * time.Second
	options := quorum.Options{LongestTTL: longest}
	reached := addrs(all[:3])
	for _, p := range all[3:] {
		cut := relay.Start(t, p.server.Addr())
		cut.Refuse(true)
		reached = append(reached, cut.Addr())
	}
	a := locker(t, quorumAt(t, options, reached...), redlatch.Config{})
	b := locker(t, quorumAt(t, options, addrs(all)...), redlatch.Config{})
	var held *redlatch.Held
	eventually(t, "votes of servers that have just started", func() (ok bool) {
		var err error
		held, err = a.TryLock(t.Context(), "rq02", redlatch.Options{TTL: longest})
		return err == nil
	})
	if _, err := b.TryLock(t.Context(), "rq02", redlatch.Options{TTL: longest}); err == nil && held.Valid() {
		t.Error("two concurrent holders before the restart")
	}
	all[2].server.Restart()
	if n := all[2].do(t, "EXISTS", "lock:rq02"); n != int64(0) {
		t.Fatal("the restarted server still has the lock")
	}
	if _, err := b.TryLock(t.Context(), "rq02", redlatch.Options{TTL: longest}); err == nil && held.Valid() {
		t.Error("two concurrent holders")
	}
	if err := unlock(held); err != nil && !errors.Is(err, redlatch.ErrLost) { // the lease may expire on a busy machine
		t.Error(err)
	}
}

func TestRQ06DuplicateServersAreRejected(t *testing.T) {
	t.Parallel()
	all := voters(t, 2)
	one, other := all[0].server.Addr(), all[1].server.Addr()
	_, port, err := net.SplitHostPort(one)
	if err != nil {
		t.Fatal(err)
	}
	for name, options := range map[string][]*redis.Options{
		"the same address twice":        {{Addr: one}, {Addr: other}, {Addr: one}},
		"a host name and its address":   {{Addr: one}, {Addr: net.JoinHostPort("localhost", port)}, {Addr: other}},
		"three databases of one server": {{Addr: one}, {Addr: one, DB: 1}, {Addr: one, DB: 2}},
		"a socket and its own address":  {{Addr: other}, {Addr: one}, {Network: "unix", Addr: all[0].server.Socket()}},
	} {
		var members []quorum.Member
		for _, o := range options {
			members = append(members, quorum.Member{Name: o.Addr, Store: redisAt(t, o)})
		}
		s, err := quorum.New(members, quorum.Options{NodeTimeout: testTimeout})
		if err != nil && strings.Contains(err.Error(), "listed twice") {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "Check to report "+name, func() bool { // a slow server is not identified
			err := s.Check(t.Context())
			return err != nil && strings.Contains(err.Error(), "same server")
		})
		l := locker(t, s, redlatch.Config{})
		eventually(t, "both aliases to respond", func() bool { // a majority with only one of them is valid
			held, err := l.TryLock(t.Context(), "rq06", redlatch.Options{})
			if err == nil {
				_ = held.Unlock() // may fail, because both aliases release the same key
			}
			return err != nil && strings.Contains(err.Error(), "same server")
		})
		for _, p := range all {
			eventually(t, "nothing to be left", func() bool { return p.value(t, "rq06") == "" })
		}
	}
}

func TestRQ07ClusterNodesAreRejected(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: long})
	l := locker(t, quorumAt(t, quorum.Options{}, cluster.Addrs()...), redlatch.Config{})
	eventually(t, "a MOVED error", func() bool { // a busy node may time out
		_, err := l.TryLock(t.Context(), "rq07", redlatch.Options{})
		if err == nil || errors.Is(err, redlatch.ErrHeld) {
			t.Fatalf("nodes of a cluster count as a quorum: %v", err)
		}
		return strings.Contains(err.Error(), "MOVED")
	})
}

func TestRQ09FailedAttemptDoesNotBlockTheNext(t *testing.T) {
	t.Parallel()
	all := voters(t, 3)
	lossy := relay.Start(t, all[0].server.Addr())
	l := locker(t, quorumAt(t, quorum.Options{}, lossy.Addr(), all[1].server.Addr(), all[2].server.Addr()), redlatch.Config{})
	mustUnlock(t, mustLock(t, l, "before", redlatch.Options{}))
	all[1].server.Kill()
	var traps []*relay.Trap
	for range 32 { // the join is repeated on each pooled connection
		traps = append(traps, lossy.CutReply(calls("rq09")))
	}
	_, err := l.TryLock(t.Context(), "rq09", redlatch.Options{TTL: time.Minute})
	mustBe(t, err, redlatch.ErrUnavailable)
	caught(t, traps[0])
	for _, trap := range traps {
		trap.Release()
	}
	all[1].server.Restart()
	eventually(t, "the lock, before the leftover claim expires", func() bool {
		held, err := l.TryLock(t.Context(), "rq09", redlatch.Options{TTL: time.Minute})
		if err != nil {
			if errors.Is(err, redlatch.ErrHeld) {
				t.Errorf("blocked by its own leftover claim: %v", err)
			}
			return false
		}
		mustUnlock(t, held)
		return true
	})
}

func TestRQ10LeaseStartsWithSuccessfulAttempt(t *testing.T) {
	t.Parallel()
	all := voters(t, 3)
	a, b := locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), retryConfig("a")), locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), retryConfig("b"))
	const ttl, waits = time.Minute, 10 * time.Second
	wait := func() (held *redlatch.Held, left time.Duration) {
		first := mustLock(t, a, "rq10", redlatch.Options{TTL: time.Minute})
		got := make(chan *redlatch.Held)
		began := time.Now()
		go func() { got <- mustLock(t, b, "rq10", redlatch.Options{TTL: ttl}) }()
		eventually(t, "a wait of ten seconds", func() bool { return time.Since(began) > waits })
		free := time.Now()
		mustUnlock(t, first)
		held = <-got
		return held, held.Until().Sub(free)
	}
	held, left := wait()
	const least = ttl - waits*3/4 // the successful attempt may already have been in flight
	if left < least {             // the machine may have stalled
		mustUnlock(t, held)
		held, left = wait()
	}
	if left < least {
		t.Errorf("the lease ends %v after the lock was free, and is %v long", left, ttl)
	}
	eventually(t, "a renewal", func() bool { return held.Renew(t.Context(), time.Minute) == nil }) // servers may be slow
	mustUnlock(t, held)
	if err := client.Renew(t.Context(), held, time.Minute); !errors.Is(err, redlatch.ErrNotHeld) {
		t.Errorf("renewed after the release: %v", err)
	}
}
