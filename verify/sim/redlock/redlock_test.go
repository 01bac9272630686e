package redlock

import (
	"flag"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

var (
	from  = flag.Uint64("seed", 1, "the first seed")
	seeds = flag.Uint64("seeds", defaultSeeds, "number of seeds")
)

func TestSeeds(t *testing.T) {
	var next atomic.Uint64
	next.Store(*from)
	var mu sync.Mutex
	var work sync.WaitGroup
	var volatile, step Result // totals per scenario
	for range runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for {
				seed := next.Add(1) - 1
				if seed >= *from+*seeds {
					return
				}
				r := Run(seed)
				mu.Lock()
				if r.Failure != "" && !t.Failed() {
					t.Errorf("%s\n%s", r.Failure, r.Trace)
				}
				s := &volatile
				if r.Durable {
					s = &step
				}
				s.Steps, s.Holds, s.Lost, s.Overlaps = s.Steps+r.Steps, s.Holds+r.Holds, s.Lost+r.Lost, s.Overlaps+r.Overlaps
				s.SecondRounds, s.Restarts = s.SecondRounds+r.SecondRounds, s.Restarts+r.Restarts
				mu.Unlock()
			}
		})
	}
	work.Wait()
	t.Logf("servers lose data: %v", volatile)
	t.Logf("clocks step: %v", step)
	if *seeds > 100 && (volatile.Lost == 0 || volatile.Restarts == 0 || step.Overlaps == 0 || step.SecondRounds == 0) {
		t.Error("insufficient coverage: want losses, restarts, overlaps and second rounds")
	}
}

// These seeds expose a bug that only one run in thousands detects: accepting a fence that no
// majority has stored.
func TestRegressionSeeds(t *testing.T) {
	for _, seed := range []uint64{1022, 1938} {
		if r := Run(seed); r.Failure != "" {
			t.Errorf("%s\n%s", r.Failure, r.Trace)
		}
	}
}

func TestRunIsDeterministic(t *testing.T) {
	for seed := *from; seed < *from+3; seed++ {
		if a, b := Run(seed), Run(seed); a != b {
			t.Errorf("same seed, different results: %+v and %+v", a, b)
		}
	}
}
