//go:build unix && proof

package torture

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/verify/history"
)

// Every topology, with leases that end while their holders are stopped.
func TestShortLeasesUnderAllFaults(t *testing.T) {
	for _, topology := range Topologies() {
		t.Run(topology, func(t *testing.T) {
			cfg := Config{
				Duration: 15 * time.Second, TTL: 500 * time.Millisecond,
				Processes: 4, Goroutines: 12, Names: 8, Seed: rand.Uint64(), Topology: topology, Least: 20,
			}
			if topology == "redlock" {
				cfg.Goroutines = 5 // there are as many servers, and each asks all of them
			}
			if slices.Contains([]string{"etcd", "postgres", "zookeeper"}, topology) {
				cfg.Limit = 15 * time.Second // they take some seconds to start, and a new leader lets all leases begin anew
			}
			if strings.HasPrefix(topology, "hardened-") {
				cfg.Limit, cfg.Skew = time.Minute, DefaultSkew(topology)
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

// A product that is broken must be found out, by what is broken in it.
func TestABrokenProductIsFoundOut(t *testing.T) {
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

// A resource that takes every write gets late ones: this is what fences are for.
func TestWithoutFencesWritesComeLate(t *testing.T) {
	cfg := Config{
		Duration: time.Minute, TTL: 300 * time.Millisecond, Processes: 4, Goroutines: 20, Names: 3,
		Seed: rand.Uint64(), Nemeses: []string{stopping}, Workloads: []Workload{Fenced}, Naive: true, Until: history.Late,
	}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	if r.Count(history.Late) == 0 {
		t.Errorf("seed %d: no late write was taken within %v: %v", cfg.Seed, cfg.Duration, r)
	}
}

// A server that forgets gives locks twice. The judgement counts that by itself; fences stay
// in order.
func TestAServerThatForgetsIsNoFaultOfTheClients(t *testing.T) {
	cfg := Config{
		Duration: 20 * time.Second, TTL: time.Second, Processes: 4, Goroutines: 20, Names: 4,
		Seed: rand.Uint64(), Nemeses: []string{"forget"}, Workloads: []Workload{Mutex},
	}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	if r.Bad() || r.Forgotten == 0 {
		t.Errorf("seed %d: %d overlaps by the loss; %v", cfg.Seed, r.Forgotten, r)
	}
}

// The model must find what is not linearizable: a release by DEL that is sent twice deletes
// the next holder's lock.
func TestWhatIsNotLinearizableIsFoundOut(t *testing.T) {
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

// What is said of other libraries must come from runs in which they work: each takes and
// releases locks where nothing is broken, and nobody overlaps.
func TestThePeersWorkWhereNothingIsBroken(t *testing.T) {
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
