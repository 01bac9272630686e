package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Search runs consecutive seeds in parallel, starting with first, and passes each result to seen
// until it returns false. Failed runs are shrunk and include a trace.
func Search(first Config, seeds, workers int, seen func(Result) bool) {
	var next atomic.Uint64
	var stop atomic.Bool
	var mu sync.Mutex
	var work sync.WaitGroup
	for range workers {
		work.Go(func() {
			for !stop.Load() {
				n := next.Add(1) - 1
				if n >= uint64(seeds) {
					return
				}
				g := first
				g.Seed += n
				r := Run(g)
				if r.Failure != "" {
					r = Shrink(r)
				}
				mu.Lock()
				if !stop.Load() && !seen(r) {
					stop.Store(true)
				}
				mu.Unlock()
			}
		})
	}
	work.Wait()
}

// Shrink removes the faults that are not needed to reproduce a failure and reruns it with tracing.
func Shrink(r Result) Result {
	g := r.Config
	calm := g
	calm.Calm = true
	if Run(calm).Kind == r.Kind {
		g = calm
	}
	for i := range r.Faults {
		if slices.Contains(g.Without, i) {
			continue
		}
		less := g
		less.Without = append(append([]int{}, g.Without...), i)
		if Run(less).Kind == r.Kind {
			g = less
		}
	}
	g.Trace = 60
	return Run(g)
}

func (r Result) String() string {
	var b strings.Builder
	if r.Failure == "" {
		fmt.Fprintf(&b, "seed %d: %d steps, %.0f s, %d holds, %d lost, %d failed acquisitions", r.Config.Seed, r.Steps, r.Virtual.Seconds(), r.Holds, r.Lost, r.Gone)
		return b.String()
	}
	fmt.Fprintf(&b, "seed %d: after %.6f s and %d steps: %s\n", r.Config.Seed, r.At.Seconds(), r.Steps, r.Failure)
	fmt.Fprintf(&b, "reproduce: go run ./verify/sim/cmd/sim -seed %d -strict=%v -crowds=%v -calm=%v -without %q -trace 1000\n", r.Config.Seed, r.Config.Strict, r.Config.Crowds, r.Config.Calm, list(r.Config.Without))
	for i, f := range r.Faults {
		if !slices.Contains(r.Config.Without, i) {
			fmt.Fprintf(&b, "fault %s\n", f)
		}
	}
	for _, line := range r.Trace {
		fmt.Fprintln(&b, line)
	}
	return b.String()
}

func list(all []int) string { return strings.Trim(strings.ReplaceAll(fmt.Sprint(all), " ", ","), "[]") }

// Sum holds the totals of many runs.
type Sum struct {
	Runs, Steps, Holds, Lost, Gone, Kept, Together, Overlaps, Revived, Restored int
	Virtual                                                                     time.Duration
}

// Add adds r to the totals.
func (s *Sum) Add(r Result) {
	s.Runs++
	s.Steps += r.Steps
	s.Holds += r.Holds
	s.Lost += r.Lost
	s.Gone += r.Gone
	s.Kept += r.Kept
	s.Together += r.Together
	s.Overlaps += r.Overlaps
	s.Revived += r.Revived
	s.Restored += r.Restored
	s.Virtual += r.Virtual
}

// Summary formats the totals for runs that took d of real time.
func (s *Sum) Summary(d time.Duration) string {
	return fmt.Sprintf("%d seeds in %.1f s: %.1f million steps per minute, %.0f simulated hours; %d holds, %d lost, %d restored, %d failed acquisitions; "+
		"%d overlaps after data loss or clock steps, %d stale fences after failover",
		s.Runs, d.Seconds(), float64(s.Steps)/d.Minutes()/1e6, s.Virtual.Hours(), s.Holds, s.Lost, s.Restored, s.Gone, s.Overlaps, s.Revived)
}
