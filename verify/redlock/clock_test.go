package redlock

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
)

// lockOnServersWithClocks starts three servers whose clocks can be set, and acquires "x" on all of
// them. other is another process's Locker.
func lockOnServersWithClocks(t *testing.T) (all []*servertest.RedisServer, held *redlatch.Held, other *redlatch.Locker) {
	t.Helper()
	for range 3 {
		all = append(all, servertest.Redis(t, servertest.RedisConfig{Clock: true, Remembers: true}))
	}
	o := quorum.Options{LongestTTL: time.Hour, NodeTimeout: servertest.Patience}
	held, err := locker(t, all, o).TryLock(t.Context(), "x", redlatch.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for _, server := range all { // the last server's join may still be in flight
		servertest.Eventually(t, servertest.Patience, "the server to have the lock", func() bool { return hasLock(t, server, held) })
	}
	return all, held, locker(t, all, o)
}

func hasLock(t *testing.T, server *servertest.RedisServer, held *redlatch.Held) bool {
	t.Helper()
	id, _, _ := strings.Cut(held.Token(), ".")
	token, _ := servertest.MustDo(t, server, "GET", "lock:x").(string)
	return strings.HasPrefix(token, id)
}

func mustGetHigherFence(t *testing.T, l *redlatch.Locker, previous *redlatch.Held) {
	t.Helper()
	next, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: servertest.Patience})
	if err != nil {
		t.Fatal(err)
	}
	if next.Fence() <= previous.Fence() {
		t.Errorf("fence %d after %d", next.Fence(), previous.Fence())
	}
}

// A step forward expires the server's copy early, but the majority keeps the lock. A step back
// keeps its copy longer, which blocks no one.
func TestHoldSurvivesAClockStepOnOneServer(t *testing.T) {
	for _, step := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			all, held, other := lockOnServersWithClocks(t)
			all[0].ClockAhead(step)
			if step > 0 {
				servertest.Eventually(t, servertest.Patience, "the server's copy to expire", func() bool { return !hasLock(t, all[0], held) })
			}
			if _, err := other.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
				t.Errorf("TryLock = %v, want ErrHeld", err)
			}
			servertest.Eventually(t, servertest.Patience, "a renewal to restore the server's copy", func() bool {
				if err := held.Renew(t.Context(), 0); err != nil {
					t.Fatal(err)
				}
				return hasLock(t, all[0], held)
			})
			if err := held.Unlock(); err != nil {
				t.Error(err)
			}
			mustGetHigherFence(t, other, held)
		})
	}
}

// If a majority of the clocks steps forward, two holders are unavoidable.
func TestClockStepOnAMajorityIsALossButFencesIncrease(t *testing.T) {
	all, held, other := lockOnServersWithClocks(t)
	for _, server := range all[:2] {
		server.ClockAhead(2 * time.Hour)
	}
	mustGetHigherFence(t, other, held)
	if err := held.Renew(t.Context(), 0); !errors.Is(err, redlatch.ErrLost) {
		t.Errorf("Renew = %v, want ErrLost", err)
	}
}
