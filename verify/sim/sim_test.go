package sim

import (
	"flag"
	"runtime"
	"testing"
	"time"
)

var (
	from  = flag.Uint64("seed", 1, "the first seed")
	seeds = flag.Int("seeds", defaultSeeds, "number of seeds")
)

func TestSeeds(t *testing.T) {
	began := time.Now()
	var sum Sum
	Search(Config{Seed: *from}, *seeds, runtime.GOMAXPROCS(0), func(r Result) bool {
		sum.Add(r)
		if r.Failure != "" {
			t.Error(r)
		}
		return r.Failure == ""
	})
	t.Log(sum.Summary(time.Since(began)))
	if *seeds >= 1000 && !t.Failed() && (sum.Lost == 0 || sum.Gone == 0 || sum.Kept == 0 || sum.Overlaps == 0 || sum.Restored == 0) {
		t.Error("insufficient coverage: want losses, failed acquisitions, grants to final calls, overlaps and restored locks")
	}
}

// When clients wait for all replicas, a failover loses no lock. See strict.go.
func TestStrictSeeds(t *testing.T) {
	began := time.Now()
	var sum Sum
	Search(Config{Seed: *from, Strict: true}, *seeds/4, runtime.GOMAXPROCS(0), func(r Result) bool {
		sum.Add(r)
		if r.Failure != "" {
			t.Error(r)
		}
		return r.Failure == ""
	})
	t.Log(sum.Summary(time.Since(began)))
	if *seeds >= 1000 && !t.Failed() && (sum.Lost == 0 || sum.Gone == 0) {
		t.Error("insufficient coverage: want losses and failed acquisitions")
	}
}

// Read-write locks and semaphores on the Redis model. See checker_shares.go.
func TestSeedsWithCrowds(t *testing.T) {
	began := time.Now()
	var sum Sum
	for _, strict := range []bool{false, true} {
		Search(Config{Seed: *from, Crowds: true, Strict: strict}, *seeds/4, runtime.GOMAXPROCS(0), func(r Result) bool {
			sum.Add(r)
			if r.Failure != "" {
				t.Error(r)
			}
			return r.Failure == ""
		})
	}
	t.Log(sum.Summary(time.Since(began)))
	if *seeds >= 1000 && !t.Failed() && (sum.Lost == 0 || sum.Gone == 0 || sum.Together == 0) {
		t.Error("insufficient coverage: want losses, failed acquisitions and shared holds")
	}
}

// These seeds exposed bugs in production code or in the checker. If you change how seeds map to runs,
// reintroduce each bug and find a new seed.
func TestRegressionSeeds(t *testing.T) {
	for _, config := range []struct {
		seed   uint64
		strict bool
		crowds bool
		why    string
	}{
		{82, false, false, "no process was notified of a gap, so the lock stayed free until the next poll"},
		{8608605675535856578, false, true, "the record of an expired grant cost a recovered process its queue positions"},
		{5099337834209258033, false, false, "a holder restored its lock after a waiter from the saved queue had held it"},
		{8451375306527904626, false, true, "the checker overlooked that the pause after a restart can outlast a grant"},
		{2738934758520977254, false, false, "the checker overlooked that no waiter polls for the grant of a claim that a failover has revived"},
		{10801273, false, false, "the checker overlooked that a forward clock step ends a grant before its holder renews or releases it"},
	} {
		if r := Run(Config{Seed: config.seed, Strict: config.strict, Crowds: config.crowds}); r.Failure != "" {
			t.Errorf("regression: %s\n%s", config.why, Shrink(r))
		}
	}
}

func TestRunIsDeterministic(t *testing.T) {
	for seed := *from; seed < *from+5; seed++ {
		a, b := Run(Config{Seed: seed}), Run(Config{Seed: seed, Trace: 10})
		if a.Steps != b.Steps || a.Holds != b.Holds || a.Virtual != b.Virtual {
			t.Errorf("seed %d gave different results: %s and %s", seed, a, b)
		}
	}
}
