//go:build linux && proof

package torture

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/verify/history"
)

// defaultsConfig returns a run with one of each server fault. Its leases and its longer holds
// outlast a failover, so a lock that is lost has two holders.
func defaultsConfig(t *testing.T, topology string) Config {
	return Config{
		Defaults: true, Topology: topology, Nemeses: []string{"planned failover", "crash", "partition"},
		TTL: 20 * time.Second, Pace: 3 * time.Second, Limit: time.Minute,
		Processes: 4, Goroutines: 40, Names: 48, Seed: rand.Uint64(), Dir: t.TempDir(),
	}
}

func TestDefaultSettingsGiveNoSecondHolder(t *testing.T) {
	for _, topology := range []string{"sentinel", "cluster"} {
		for _, workers := range []string{"go", "python"} {
			t.Run(topology+"/"+workers, func(t *testing.T) {
				t.Parallel()
				cfg := defaultsConfig(t, topology)
				if workers == "python" {
					cfg.Python, cfg.Processes, cfg.Goroutines = true, len(defaultPythonKinds)+1, 10
				}
				r, err := Run(t.Context(), cfg)
				if err != nil {
					t.Fatalf("seed %d: %v", cfg.Seed, err)
				}
				if topology == "sentinel" {
					r.Faults = slices.DeleteFunc(r.Faults, isStaleRead)
				}
				t.Logf("%vthe longest time without a new hold was %v", r, longestTimeWithoutNewHold(t, cfg.Dir))
				if r.Bad() {
					t.Errorf("seed %d: the run found violations", cfg.Seed)
				}
			})
		}
	}
}

// A Sentinel updates its view of a replica only every ten seconds. Here, each failover comes sooner
// than that after the replica has connected.
func TestRepeatedFailoversGiveNoSecondHolder(t *testing.T) {
	for _, fault := range []string{"short failover", "short partition"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			cfg := defaultsConfig(t, "sentinel")
			cfg.Nemeses, cfg.Workloads = []string{fault}, []Workload{Mutex}
			cfg.Duration, cfg.Pace, cfg.Goroutines, cfg.Names = 2*time.Minute, time.Second, 60, 200
			r, err := Run(t.Context(), cfg)
			if err != nil {
				t.Fatalf("seed %d: %v", cfg.Seed, err)
			}
			t.Log(r)
			if r.Bad() {
				t.Errorf("seed %d: the run found violations", cfg.Seed)
			}
		})
	}
}

// isStaleRead reports whether redis-py wrongly denied that a converted lock is owned. It reads from the
// master that one Sentinel names, which can lag behind a failover.
func isStaleRead(f history.Fault) bool {
	return (f.Kind == history.Unowned || f.Kind == history.FalseLoss) && strings.HasSuffix(f.What, "owned() is False")
}

// The control: without waiting for a replica, the partition gives two holders.
func TestUnconfirmedLocksAreDetected(t *testing.T) {
	for _, topology := range []string{"sentinel", "cluster"} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			cfg := defaultsConfig(t, topology)
			cfg.Broken, cfg.Nemeses, cfg.Workloads = Unconfirmed, []string{"partition"}, []Workload{Mutex}
			cfg.Duration, cfg.Until = 5*time.Minute, history.Overlap
			r, err := Run(t.Context(), cfg)
			if err != nil {
				t.Fatalf("seed %d: %v", cfg.Seed, err)
			}
			t.Log(r)
			if r.Count(history.Overlap) == 0 {
				t.Errorf("seed %d: no overlap was found within %v", cfg.Seed, cfg.Duration)
			}
		})
	}
}

// longestTimeWithoutNewHold returns the longest time in which no worker acquired any lock.
func longestTimeWithoutNewHold(t *testing.T, dir string) (longest time.Duration) {
	records, err := history.Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(records, func(a, b history.Record) int { return cmp.Compare(a.At, b.At) })
	type call struct {
		process string
		number  uint64
	}
	seen := make(map[call]bool)
	var previous history.Instant
	for _, rec := range records {
		if c := (call{rec.Process, rec.Call}); rec.Kind == history.Hold && !seen[c] {
			longest = max(longest, time.Duration(rec.At-cmp.Or(previous, rec.At)))
			seen[c], previous = true, rec.At
		}
	}
	return longest.Round(time.Millisecond)
}
