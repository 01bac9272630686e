//go:build unix

package cases

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// The test simulates clock steps by changing the key's expiry. A step forward by an hour expires
// every lease, and a step back extends it by an hour.
func TestCK01ServerClockStep(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	l := defaultLocker(t, server)
	held := mustLock(t, l, "forwards", redlatch.Options{TTL: renewedTTL})
	servertest.MustDo(t, server, "PEXPIRE", "lock:forwards", "1")
	if lost := awaitLoss(t, held); lost.Loss.Why != lease.Vanished {
		t.Errorf("lost: %v", lost)
	}
	dead := mustLock(t, l, "back", redlatch.Options{TTL: time.Minute, NoRenew: true})
	servertest.MustDo(t, server, "PEXPIRE", "lock:back", "3660000")
	_, err := defaultLocker(t, server).TryLock(t.Context(), "back", redlatch.Options{})
	var taken *redlatch.HeldError
	if !errors.As(err, &taken) || taken.Left < time.Hour || !strings.Contains(err.Error(), "lease ends in 1h") {
		t.Errorf("the error does not report the extended lease: %v", err)
	}
	mustUnlock(t, dead)
	mustUnlock(t, mustLock(t, l, "back", redlatch.Options{}))
}

// timedVoters starts quorum members whose clocks can be set.
func timedVoters(t *testing.T, n int) []backend {
	t.Helper()
	var all []backend
	for range n {
		all = append(all, backend{server: servertest.Redis(t, servertest.RedisConfig{
			Clock: true, Remembers: true,
		})})
	}
	return all
}

// The clock of one of three servers steps by seconds or minutes. A step forward expires its copy
// early, but the majority keeps the lock. A step back keeps its copy longer, which blocks no one.
func TestTheClockOfOneServerSteps(t *testing.T) {
	t.Parallel()
	all := timedVoters(t, 3)
	a := locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), retryConfig("a"))
	b := locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), redlatch.Config{})
	var last uint64
	for _, step := range []time.Duration{5 * time.Second, -5 * time.Second, 5 * time.Minute, -5 * time.Minute} {
		held := mustLock(t, a, "clock", redlatch.Options{TTL: time.Minute})
		if held.Fence() <= last {
			t.Errorf("%v: fence %d after %d", step, held.Fence(), last)
		}
		last = held.Fence()
		for _, p := range all { // the last server's join may still be in flight
			eventually(t, "the server to have the lock", func() bool { return strings.Contains(p.value(t, "clock"), claimID(held)) })
		}
		all[0].server.ClockAhead(step)
		eventually(t, "the server to have the lock after "+step.String(), func() bool {
			if _, err := b.TryLock(t.Context(), "clock", redlatch.Options{}); err == nil {
				t.Fatalf("%v: two concurrent holders", step)
			}
			_ = held.Renew(t.Context(), 0) // restores the copy
			return strings.Contains(all[0].value(t, "clock"), claimID(held))
		})
		if !held.Valid() {
			t.Errorf("%v: the hold is lost", step)
		}
		mustUnlock(t, held)
		next := mustLock(t, b, "clock", redlatch.Options{})
		if next.Fence() <= last {
			t.Errorf("%v: fence %d after %d", step, next.Fence(), last)
		}
		last = next.Fence()
		mustUnlock(t, next)
		all[0].server.ClockAhead(0)
	}
}

// If a majority of the clocks steps forward, two holders are unavoidable. Fences still increase,
// and the first holder detects the loss.
func TestTheClocksOfAMajorityStepAhead(t *testing.T) {
	t.Parallel()
	all := timedVoters(t, 3)
	a := locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), retryConfig("a"))
	b := locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), retryConfig("b"))
	first := mustLock(t, a, "clock", redlatch.Options{TTL: renewedTTL})
	for _, p := range all { // a join that arrived after the step would get a full lease
		eventually(t, "the server to have the lock", func() bool { return strings.Contains(p.value(t, "clock"), claimID(first)) })
	}
	for _, p := range all[:2] {
		p.server.ClockAhead(time.Minute)
	}
	second := mustLock(t, b, "clock", redlatch.Options{TTL: renewedTTL})
	if second.Fence() <= first.Fence() {
		t.Errorf("fence %d after %d", second.Fence(), first.Fence())
	}
	_ = awaitLoss(t, first)
	mustUnlock(t, second)
}

// The new master's clock is ahead, so it expires the lock. The holder detects this by its next
// renewal, and the next holder gets a higher fence.
func TestAReplicaWhoseClockIsAhead(t *testing.T) {
	t.Parallel()
	servers := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, DownAfter: long, Redis: servertest.RedisConfig{Clock: true}})
	a, b := behindSentinels(t, servers, retryConfig("a")), behindSentinels(t, servers, retryConfig("b"))
	master := servers.Master()
	for _, node := range servers.Nodes {
		if node != master {
			node.ClockAhead(2 * long)
		}
	}
	first := mustLock(t, a, "clock", redlatch.Options{TTL: renewedTTL})
	servers.Moved(servers.FailOver())
	_ = awaitLoss(t, first)
	second := mustLock(t, b, "clock", redlatch.Options{TTL: long})
	if second.Fence() <= first.Fence() {
		t.Errorf("fence %d after %d", second.Fence(), first.Fence())
	}
	mustUnlock(t, second)
}

// With Config.Drift, a holder stops trusting its lock before a promoted replica with a fast clock
// expires it.
func TestDriftAllowsForAReplicaWhoseClockIsAhead(t *testing.T) {
	t.Parallel()
	if early := overlap(t, 2*time.Second); early > 0 {
		t.Errorf("the holds overlap by %v", early)
	}
}

// overlap promotes a replica whose clock is two seconds ahead, and returns how long two holds
// overlap with the given Config.Drift.
func overlap(t *testing.T, drift time.Duration) time.Duration {
	t.Helper()
	servers := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, DownAfter: long, Redis: servertest.RedisConfig{Clock: true}})
	cfg := retryConfig("a")
	cfg.Drift = drift
	a, b := behindSentinels(t, servers, cfg), behindSentinels(t, servers, retryConfig("b"))
	master := servers.Master()
	for _, node := range servers.Nodes {
		if node != master {
			node.ClockAhead(2 * time.Second)
		}
	}
	first := mustLock(t, a, "clock", redlatch.Options{TTL: 8 * time.Second, NoRenew: true})
	servers.Copied()
	servers.Moved(servers.FailOver())
	second := mustLock(t, b, "clock", redlatch.Options{TTL: renewedTTL})
	early := time.Until(first.Until())
	mustUnlock(t, second)
	return early
}
