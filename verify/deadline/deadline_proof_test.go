//go:build unix && proof

package deadline

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// The target is 150 ms at the 99th percentile. On a busy machine, a test can only distinguish the
// 100 ms deadline from the 5 s timeout of go-redis.
const maxLatency = time.Second

func TestCallsToAStoppedServerReturnInTime(t *testing.T) {
	cfg := Config{Calls: 40, Seed: rand.Uint64()}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	t.Logf("seed %d: %v", cfg.Seed, r)
	for _, f := range r.Faults {
		t.Errorf("seed %d: %s", cfg.Seed, f)
	}
	if half, all := r.All.At(0.5), r.All.At(1); half > Deadline*3/2 || all > maxLatency {
		t.Errorf("seed %d: calls with a %v deadline: median %v, max %v", cfg.Seed, Deadline, half, all)
	}
}

// noReleaseStore never withdraws a claim.
type noReleaseStore struct{ driver.Store }

func (noReleaseStore) Leave(context.Context, string, string, uint64, lease.Seal) (lease.Standing, error) {
	return lease.Standing{}, nil
}

func TestLeakedClaimsAreDetected(t *testing.T) {
	cfg := Config{Calls: 1, Seed: rand.Uint64(), wrap: func(s driver.Store) driver.Store { return noReleaseStore{s} }}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	if len(r.Faults) == 0 {
		t.Errorf("seed %d: leaked claims were not detected: %v", cfg.Seed, r)
	}
}
