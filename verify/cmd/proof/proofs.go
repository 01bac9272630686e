//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/verify/sim"
	"github.com/redlatch/redlatch/verify/sim/redlock"
)

var simulators = inputs{built: []string{"verify/sim", "verify/sim/redlock"}}

// regularProofs returns the proofs of make proof, in execution order.
func regularProofs() ([]proof, error) { return regularProofsWith(nil) }

// regularProofsWith is like regularProofs, but passes flags to the long tests of some packages.
func regularProofsWith(testFlags map[string][]string) ([]proof, error) {
	searches := []proof{
		simulation("games", "Simulation in virtual time: process pauses and crashes, clock steps, lost and duplicated messages, Redis crashes and data loss", sim.Config{}),
		simulation("games/strict", "Simulation of failovers, with locks that wait for all replicas", sim.Config{Strict: true}),
		simulation("games/crowds", "Simulation of readers, writers and semaphores", sim.Config{Crowds: true}),
		search("games/quorum", "Simulation of a quorum of independent servers", "two holders, or a non-increasing fence", 2, simulators, quorums),
		differentialProof(),
	}
	goTests, goErr := testProofs(false, testFlags)
	pythonTests, pythonErr := pytestProofs()
	all := slices.Concat(searches, tortureProofs(), pythonProofs(), goTests, pythonTests, []proof{mutantProof()})
	return all, errors.Join(goErr, pythonErr)
}

// prereleaseProofs returns the proofs that build or download other servers, releases and libraries.
func prereleaseProofs() ([]proof, error) {
	tests, err := testProofs(true, nil)
	all := slices.Concat(mixedProofs(), tests, []proof{rehearsalProof(), raceProof()}, newestProofs(), etcdProofs(), maintenanceProofs())
	for i := range all {
		all[i].setFlag = "-prerelease "
	}
	return all, err
}

// eachSeed calls simulate with successive seeds on all CPUs, until it returns false or time is up.
func eachSeed(ctx context.Context, budget time.Duration, from uint64, simulate func(seed uint64) bool) {
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	next := make(chan uint64)
	var work sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for seed := range next {
				if !simulate(seed) {
					cancel()
				}
			}
		})
	}
	for seed := from; ctx.Err() == nil; seed++ {
		select {
		case next <- seed:
		case <-ctx.Done():
		}
	}
	close(next)
	work.Wait()
}

func simulation(name, description string, first sim.Config) proof {
	return search(name, description, "two holders, a non-increasing fence, a stuck lock", 2, simulators, func(ctx context.Context, budget time.Duration, seed uint64) (o outcome) {
		var mu sync.Mutex
		var sum sim.Sum
		eachSeed(ctx, budget, seed, func(seed uint64) bool {
			g := first
			g.Seed = seed
			r := sim.Run(g)
			if r.Failure != "" {
				r = sim.Shrink(r)
			}
			mu.Lock()
			defer mu.Unlock()

			sum.Add(r)
			if r.Failure != "" {
				o.findings = append(o.findings, finding{r.Failure, fmt.Sprintf("go run ./verify/sim/cmd/sim -seed %d -strict=%v -crowds=%v", seed, g.Strict, g.Crowds)})
			}
			return r.Failure == ""
		})
		o.count, o.unit, o.detail = sum.Holds, "holds", fmt.Sprintf("%d runs, %.0f simulated hours", sum.Runs, sum.Virtual.Hours())
		return o
	})
}

func quorums(ctx context.Context, budget time.Duration, seed uint64) (o outcome) {
	var mu sync.Mutex
	completed, holds := 0, 0
	eachSeed(ctx, budget, seed, func(seed uint64) bool {
		r := redlock.Run(seed)
		mu.Lock()
		defer mu.Unlock()

		completed, holds = completed+1, holds+r.Holds
		if r.Failure != "" {
			o.findings = append(o.findings, finding{r.Failure, fmt.Sprintf("go test ./verify/sim/redlock -run TestSeeds -seed %d -seeds 1", seed)})
		}
		return r.Failure == ""
	})
	o.count, o.unit, o.detail = holds, "holds", fmt.Sprintf("%d runs", completed)
	return o
}
