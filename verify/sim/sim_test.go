package sim

import (
	"flag"
	"runtime"
	"testing"
	"time"
)

var (
	from  = flag.Uint64("seed", 1, "the first seed")
	seeds = flag.Int("seeds", usual, "how many seeds")
)

func TestSeeds(t *testing.T) {
	began := time.Now()
	var sum Sum
	Search(Game{Seed: *from}, *seeds, runtime.GOMAXPROCS(0), func(r Result) bool {
		sum.Add(r)
		if r.Failure != "" {
			t.Error(r)
		}
		return r.Failure == ""
	})
	t.Log(sum.In(time.Since(began)))
	if *seeds >= 1000 && !t.Failed() && (sum.Lost == 0 || sum.Gone == 0 || sum.Overlaps == 0) {
		t.Error("nothing was ever lost: the games are too tame to prove anything")
	}
}

// Where all replicas are waited for, a fail-over takes nothing: see strict.go.
func TestStrictSeeds(t *testing.T) {
	began := time.Now()
	var sum Sum
	Search(Game{Seed: *from, Strict: true}, *seeds/4, runtime.GOMAXPROCS(0), func(r Result) bool {
		sum.Add(r)
		if r.Failure != "" {
			t.Error(r)
		}
		return r.Failure == ""
	})
	t.Log(sum.In(time.Since(began)))
	if *seeds >= 1000 && !t.Failed() && (sum.Lost == 0 || sum.Gone == 0) {
		t.Error("nothing was ever lost: the games are too tame to prove anything")
	}
}

// Readers, writers and permits, by the scripts of redisstore: see crowd.go.
func TestSeedsWithCrowds(t *testing.T) {
	began := time.Now()
	var sum Sum
	for _, strict := range []bool{false, true} {
		Search(Game{Seed: *from, Crowds: true, Strict: strict}, *seeds/4, runtime.GOMAXPROCS(0), func(r Result) bool {
			sum.Add(r)
			if r.Failure != "" {
				t.Error(r)
			}
			return r.Failure == ""
		})
	}
	t.Log(sum.In(time.Since(began)))
	if *seeds >= 1000 && !t.Failed() && (sum.Lost == 0 || sum.Gone == 0 || sum.Together == 0) {
		t.Error("nothing was ever lost, or had by two: the games are too tame to prove anything")
	}
}

// Games that were lost once, by what ships. Whoever changes what a seed plays takes the fix
// out (verify/mutants has it) and looks for another seed.
func TestGamesThatWereLost(t *testing.T) {
	for _, game := range []struct {
		seed   uint64
		strict bool
		crowds bool
		why    string
	}{
		{426, false, false, "a claim that polled for all of its process got another place, and the next one slept on"},
		{86, false, false, "no process was told of a gap, and the lock stayed free until one of them asked"},
	} {
		if r := Play(Game{Seed: game.seed, Strict: game.strict, Crowds: game.crowds}); r.Failure != "" {
			t.Errorf("%s: again\n%s", game.why, Shrink(r))
		}
	}
}

func TestASeedIsOneGame(t *testing.T) {
	for seed := *from; seed < *from+5; seed++ {
		a, b := Play(Game{Seed: seed}), Play(Game{Seed: seed, Trace: 10})
		if a.Steps != b.Steps || a.Holds != b.Holds || a.Virtual != b.Virtual {
			t.Errorf("seed %d: %s, and then %s", seed, a, b)
		}
	}
}
