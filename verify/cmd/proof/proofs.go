//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/verify/failover"
	"github.com/redlatch/redlatch/verify/sim"
	"github.com/redlatch/redlatch/verify/sim/redlock"
)

// proofs returns all proofs in execution order.
func proofs() ([]proof, error) {
	if _, err := os.Stat("go.work"); err != nil {
		return nil, fmt.Errorf("%w: run it in the repository root", err)
	}
	tests, err := testProofs()
	searches := []proof{
		simulation("games", "Simulation in virtual time: process pauses and crashes, clock steps, lost and duplicated messages, Redis crashes and data loss", sim.Config{}),
		simulation("games/strict", "Simulation of failovers, with locks that wait for all replicas", sim.Config{Strict: true}),
		simulation("games/crowds", "Simulation of readers, writers and semaphores", sim.Config{Crowds: true}),
		{"games/quorum", "Simulation of a quorum of independent servers", "two holders, or a non-increasing fence", 3, quorums},
		{"failover", "Sentinel failover after a replication outage, with locks that wait for all replicas", "two holders", 4, failovers},
		{"duel", "Differential test of the Redis scripts against the simulation's model", "a different result", 3, differential},
	}
	return slices.Concat(searches, tortureProofs(), tests, etcdProofs(), newestProofs(), mutantProofs()), err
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
	return proof{name, description, "two holders, a non-increasing fence, a stuck lock", 3, func(ctx context.Context, budget time.Duration, seed uint64) (o outcome) {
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
	}}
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

// failovers completes each round that it starts, so a slow machine still runs some.
func failovers(ctx context.Context, budget time.Duration, _ uint64) outcome {
	o := outcome{unit: "failovers"}
	for end := time.Now().Add(budget); o.err == nil && time.Now().Before(end); {
		sum, err := failover.Run(ctx, failover.Options{Rounds: 3, Strict: true, Log: func(string, ...any) {}})
		o.count, o.err = o.count+sum.Rounds, err
		if sum.Doubles > 0 {
			o.findings = append(o.findings, finding{sum.String(), "go test -tags proof ./verify/failover -run TestStrictFailoverPreservesExclusion -rounds 50 -timeout 30m"})
		}
	}
	return o
}
