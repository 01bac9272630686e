//go:build unix

package cutoff

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestPartitionedHolderStopsBeforeNextAcquisition(t *testing.T) {
	cfg := Config{Rounds: 8, Lanes: 8, TTL: time.Second, Seed: rand.Uint64()}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	t.Logf("seed %d: %v", cfg.Seed, r.Margins)
	for _, f := range r.Faults {
		t.Errorf("seed %d: %s", cfg.Seed, f)
	}
}
