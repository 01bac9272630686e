//go:build unix && proof

package failover

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

const replicaClockAhead = 2 * time.Second

// With Config.Drift, a holder stops trusting its lock before a promoted replica with a fast clock
// expires it.
func TestDriftAllowsForAReplicaWhoseClockIsAhead(t *testing.T) {
	t.Parallel()
	if overlap := overlapAfterFailover(t, replicaClockAhead); overlap > 0 {
		t.Errorf("the holds overlap by %v", overlap)
	}
}

// A machine stall of two seconds hides the overlap.
func TestHoldsOverlapWithoutDriftAllowance(t *testing.T) {
	t.Parallel()
	if overlap := overlapAfterFailover(t, 0); overlap <= 0 {
		t.Errorf("the second hold began %v after the first ended, want an overlap", -overlap)
	}
}

// overlapAfterFailover promotes a replica whose clock is ahead, and returns how long two holds
// overlap with the given Config.Drift.
func overlapAfterFailover(t *testing.T, drift time.Duration) time.Duration {
	t.Helper()
	servers, replica := startPair(t)
	replica.ClockAhead(replicaClockAhead)
	first := lockThroughSentinels(t, servers, redlatch.Config{Drift: drift}, redlatch.Options{TTL: 8 * time.Second, NoRenew: true})
	servers.Copied()
	servers.Moved(servers.FailOver())
	lockThroughSentinels(t, servers, redlatch.Config{}, redlatch.Options{})
	return time.Until(first.Until())
}
