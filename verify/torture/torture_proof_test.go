//go:build unix && proof

package torture

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redlatch/redlatch/verify/history"
)

// The leases are short enough to expire while their holders are paused. Command proof runs
// every topology with longer ones.
func TestShortLeasesUnderAllFaults(t *testing.T) {
	for _, topology := range []string{"redis", "sentinel"} {
		t.Run(topology, func(t *testing.T) {
			cfg := Config{
				Duration: 15 * time.Second, TTL: 500 * time.Millisecond,
				Processes: 4, Goroutines: 12, Names: 8, Seed: rand.Uint64(), Topology: topology, Least: 20,
			}
			r, err := Run(t.Context(), cfg)
			if err != nil {
				t.Fatalf("seed %d: %v", cfg.Seed, err)
			}
			t.Logf("%v", r)
			if r.Bad() {
				t.Errorf("seed %d: the run found violations", cfg.Seed)
			}
		})
	}
}

func TestInjectedBugsAreDetected(t *testing.T) {
	for _, c := range []struct {
		broken  Broken
		nemeses []string
		want    history.FaultKind
	}{
		{PlainDelete, []string{killing, stopping}, history.Overlap},
		{Trusting, []string{killing, stopping}, history.Overlap},
		{Deaf, []string{killing, stopping}, history.Stuck},
		{Unordered, []string{killing, stopping}, history.Fence},
	} {
		t.Run(string(c.broken), func(t *testing.T) {
			cfg := Config{
				Duration: 5 * time.Minute, TTL: 300 * time.Millisecond, Processes: 4, Goroutines: 20, Names: 6,
				Seed: rand.Uint64(), Broken: c.broken, Nemeses: c.nemeses, Workloads: []Workload{Mutex}, Until: c.want,
			}
			r, err := Run(t.Context(), cfg)
			if err != nil {
				t.Fatalf("seed %d: %v", cfg.Seed, err)
			}
			if r.Count(c.want) == 0 {
				t.Errorf("seed %d: no %s was found within %v: %v", cfg.Seed, c.want, cfg.Duration, r)
			}
		})
	}
}

func TestUnfencedResourceAcceptsLateWrites(t *testing.T) {
	cfg := Config{
		Duration: time.Minute, TTL: 300 * time.Millisecond, Processes: 4, Goroutines: 20, Names: 3,
		Seed: rand.Uint64(), Nemeses: []string{stopping}, Workloads: []Workload{Fenced}, Naive: true, Until: history.Late,
	}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	if r.Count(history.Late) == 0 {
		t.Errorf("seed %d: no late write was accepted within %v: %v", cfg.Seed, cfg.Duration, r)
	}
}

// While no worker is stopped or replaced, holders restore their locks before others acquire them.
func TestRestartsWithoutDataCauseNoOverlap(t *testing.T) {
	cfg := Config{
		Duration: time.Minute, TTL: 5 * time.Second, Pace: 2 * time.Second, Processes: 4, Goroutines: 20, Names: 4,
		Seed: rand.Uint64(), Nemeses: []string{"forget"}, Workloads: []Workload{Mutex},
	}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	if r.Bad() || r.Forgotten > 0 {
		t.Errorf("seed %d: %d overlaps after data loss; %v", cfg.Seed, r.Forgotten, r)
	}
}

// A release by DEL that is sent twice deletes the next holder's lock.
func TestNonLinearizableHistoryIsDetected(t *testing.T) {
	cfg := Config{
		Duration: 15 * time.Second, TTL: time.Second, Processes: 1, Goroutines: 1, Names: 1,
		Seed: rand.Uint64(), Broken: PlainDelete, Nemeses: []string{"replies"}, Workloads: []Workload{Mutex},
	}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	if len(r.Linear.Wrong) == 0 {
		t.Errorf("seed %d: nothing was found: %v", cfg.Seed, r)
	}
}

// Comparisons with other libraries are meaningful only if their adapters work on a healthy server.
func TestPeersWorkOnHealthyServer(t *testing.T) {
	for _, peer := range Peers {
		t.Run(peer, func(t *testing.T) {
			t.Parallel()
			cfg := Config{
				Duration: 4 * time.Second, TTL: time.Second, Processes: 3, Goroutines: 5, Names: 4, Limit: time.Minute,
				Seed: rand.Uint64(), Peer: peer, Nemeses: []string{"scripts"},
			}
			r, err := Run(t.Context(), cfg)
			if err != nil {
				t.Fatalf("seed %d: %v", cfg.Seed, err)
			}
			if r.Bad() || r.Ends["released"] < 5 {
				t.Errorf("seed %d: %v", cfg.Seed, r)
			}
		})
	}
}
