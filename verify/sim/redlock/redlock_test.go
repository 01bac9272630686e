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
	seeds = flag.Uint64("seeds", usual, "how many")
)

func TestSeeds(t *testing.T) {
	var next atomic.Uint64
	next.Store(*from)
	var mu sync.Mutex
	var work sync.WaitGroup
	var forget, step Result // the sums of each kind of games
	for range runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for {
				seed := next.Add(1) - 1
				if seed >= *from+*seeds {
					return
				}
				r := Play(seed)
				mu.Lock()
				if r.Failure != "" && !t.Failed() {
					t.Errorf("%s\n%s", r.Failure, r.Trace)
				}
				s := &forget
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
	t.Logf("servers forget: %v", forget)
	t.Logf("clocks step: %v", step)
	if *seeds > 100 && (forget.Lost == 0 || forget.Restarts == 0 || step.Overlaps == 0 || step.SecondRounds == 0) {
		t.Error("the games are too tame to prove anything")
	}
}

// Two mistakes that a quorum can make come to light in one game of some thousand: that a fence
// stands though a majority has not raised theirs to it, and that a server counts as one that
// has, which had lost the lock. These are games in which they do.
func TestGamesThatWereRare(t *testing.T) {
	for _, seed := range []uint64{1022, 1938} {
		if r := Play(seed); r.Failure != "" {
			t.Errorf("%s\n%s", r.Failure, r.Trace)
		}
	}
}

func TestASeedIsOneGame(t *testing.T) {
	for seed := *from; seed < *from+3; seed++ {
		if a, b := Play(seed), Play(seed); a != b {
			t.Errorf("%+v, and then %+v", a, b)
		}
	}
}
