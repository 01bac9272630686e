//go:build unix

package torture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/verify/history"
)

// Result is the result of a run.
type Result struct {
	history.Verdict
	Coverage

	Config   Config
	Took     time.Duration
	Done     map[string]int // counts of faults and process events
	Ends     map[string]int // counts of call outcomes
	Odd      []string       // unexpected outcomes
	Needless []string       // holds that were lost while a healthy path existed; not violations
	Left     []string       // names still locked after all workers exited and their leases expired
	Linear   Linear
}

// Bad reports whether the run found a violation.
func (r Result) Bad() bool { return len(r.Faults)+len(r.Odd)+len(r.Left)+len(r.Linear.Wrong) > 0 }

// mostLosses is the number of needless losses that a summary shows.
const mostLosses = 5

// String returns a summary of the run.
func (r Result) String() string {
	var b strings.Builder
	line := func(title, format string, args ...any) {
		fmt.Fprintf(&b, "  %-15s %s\n", title, fmt.Sprintf(format, args...))
	}
	fmt.Fprintf(&b, "%s on %s, %s, TTL %s, seed %d\n", cmp.Or(r.Config.Peer, "redlatch"), r.Config.Topology, r.Took.Round(time.Second), r.Config.TTL, r.Config.Seed)
	line("clients", "%d processes, %d of them at a time with %d goroutines each, on %d names", r.Processes, r.Config.Processes, r.Config.Goroutines, r.Config.Names)
	if r.Config.Skew != 0 {
		line("clock skew", "-%v, none and +%[1]v", r.Config.Skew)
	}
	if r.Config.Release != "" {
		for _, version := range slices.Sorted(maps.Keys(r.HoldsByVersion)) {
			line("version", "%s completed %d holds", version, r.HoldsByVersion[version])
		}
	}
	if r.Config.Bursts {
		line("batches", "%d, with %d requests", r.Batches, r.Batched)
	}
	line("faults", "%s", counts(r.Done))
	line("operations", "%d calls, %d holds: %s", r.Calls, r.Holds, counts(r.Ends))
	line("overlaps", "%d", r.Count(history.Overlap))
	if r.Forgotten > 0 {
		line("", "and %d after the server had lost its data, which no client can prevent", r.Forgotten)
	}
	if r.Config.Peer == "" {
		line("fences", "%d out of order", r.Count(history.Fence))
		line("late writes", "%d accepted, %d rejected, of %d", r.Count(history.Late), r.Late, r.Writes+r.Late)
	}
	if jobs := r.Ends["already done"]; jobs > 0 {
		line("jobs", "%d repeated, %d calls skipped as already done", r.Count(history.Again), jobs)
	}
	line("stuck", "%d; longest wait for a name without a holder: %s (limit %s)", r.Count(history.Stuck), r.Longest.Round(time.Millisecond), r.Config.Limit)
	if r.Config.Peer == "" {
		line("needless losses", "%d holds were lost while a healthy path existed", len(r.Needless))
		for _, loss := range r.Needless[:min(len(r.Needless), mostLosses)] {
			line("", "%s", loss)
		}
	}
	line("left locked", "%d", len(r.Left))
	if r.Config.Peer == "" {
		line("linearizable", "%s", r.Linear)
	}
	verdict := "no violations"
	if r.Bad() {
		verdict = "VIOLATIONS FOUND"
	}
	line("verdict", "%s", verdict)
	var faults []string
	for _, f := range r.Faults {
		faults = append(faults, f.String())
	}
	faults = slices.Concat(faults, r.Odd, r.Linear.Wrong)
	for _, name := range r.Left {
		faults = append(faults, fmt.Sprintf("left locked: %q", name))
	}
	const most = 20
	for _, fault := range faults[:min(len(faults), most)] {
		fmt.Fprintln(&b, fault)
	}
	if len(faults) > most {
		fmt.Fprintf(&b, "and %d more\n", len(faults)-most)
	}
	return b.String()
}

func counts(m map[string]int) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%d %s", m[k], k))
	}
	return strings.Join(parts, ", ")
}

// List describes the topologies, faults and workloads.
func List() string {
	var b strings.Builder
	for _, name := range Topologies() {
		fmt.Fprintf(&b, "faults of %s:\n", name)
		for _, n := range slices.Concat(processNemeses, topologies[name].known.nemeses()) {
			about := n.About
			if n.Forgets {
				about += "; off by default because it can cause two holders"
			}
			fmt.Fprintf(&b, "  %-14s %s\n", n.Name, about)
		}
	}
	b.WriteString("workloads:\n")
	for _, name := range allWorkloads() {
		fmt.Fprintf(&b, "  %-14s %s\n", name, workloads[name].about)
	}
	return b.String()
}
