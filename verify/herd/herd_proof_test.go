//go:build unix && proof

package herd

import (
	"testing"
	"time"
)

// The cost per waiter is constant: two connections, a subscription, a join, and one poll after
// subscribing.
func TestWaiterRecoveryLoadIsBounded(t *testing.T) {
	const waiters, most = 100, 60
	r, err := Run(t.Context(), Config{Waiters: waiters, Names: 5, TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	if r.Failed > 0 {
		t.Errorf("%d waiters failed", r.Failed)
	}
	if r.Commands > most*waiters {
		t.Errorf("too many commands: %d for %d waiters", r.Commands, waiters)
	}
	if r.PeakOpen > 3*waiters+20 {
		t.Errorf("too many connections: %d for %d waiters", r.PeakOpen, waiters)
	}
}

func TestHoldLossLoadIsBounded(t *testing.T) {
	const holds = 1000
	r, err := Run(t.Context(), Config{Holds: holds, TTL: 9 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	if r.Twice > 0 || r.Failed > 0 {
		t.Errorf("%d duplicate loss events, %d failed acquisitions", r.Twice, r.Failed)
	}
	if r.Commands > 20*holds { // about six per hold, including commands run by scripts
		t.Errorf("too many commands: %d for %d holds", r.Commands, holds)
	}
	if r.PeakOpen > 30 {
		t.Errorf("too many connections: %d for one process", r.PeakOpen)
	}
}
