//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/redlatch/redlatch/verify/failover"
	"github.com/redlatch/redlatch/verify/sim"
	"github.com/redlatch/redlatch/verify/sim/redlock"
)

// proofs returns all proofs in execution order.
func proofs() []proof {
	all := []proof{
		simulation("games", "Simulation in virtual time: process pauses and crashes, clock steps, lost and duplicated messages, Redis crashes and data loss", sim.Config{}),
		simulation("games/strict", "Simulation of failovers, with locks that wait for all replicas", sim.Config{Strict: true}),
		simulation("games/crowds", "Simulation of readers, writers and semaphores", sim.Config{Crowds: true}),
		{"games/quorum", "Simulation of a quorum of independent servers", "two holders, or a non-increasing fence", 3, quorums},
	}
	all = append(all, tortureProofs()...)
	return append(all,
		proof{"failover", "Sentinel failover after a replication outage, with locks that wait for all replicas", "two holders", 4, failovers},
		proof{"etcd", "Conformance and paused-leader tests on the latest etcd 3.5, 3.6 and 3.7", "a test failure", 8, etcds},
		proof{"newest", "Conformance tests on the latest Redis, Valkey and PostgreSQL, and on PostgreSQL 10, installed with micromamba", "a test failure", 3, newest},
		proof{"duel", "Differential test of the Redis scripts against the simulation's model", "a different result", 3, differential},
		proof{"tests", "The long tests of each package, most of them with Go's race detector", "a test failure", 16, tests},
		proof{"mutants", "Mutation tests that remove one safeguard at a time", "a surviving mutant", 8, mutants},
	)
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
		o.coverage = fmt.Sprintf("%d runs, %.0f simulated hours, %d holds", sum.Runs, sum.Virtual.Hours(), sum.Holds)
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
	o.coverage = fmt.Sprintf("%d runs, %d holds", completed, holds)
	return o
}

func failovers(ctx context.Context, budget time.Duration, _ uint64) outcome {
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	sum, err := failover.Run(ctx, failover.Options{Rounds: 1 << 30, Strict: true, Log: func(string, ...any) {}})
	if ctx.Err() != nil || errors.Is(err, context.Canceled) {
		err = nil // ignore the interrupted round
	}
	o := outcome{coverage: fmt.Sprintf("%d failovers", sum.Rounds), err: err}
	if sum.Doubles > 0 {
		o.findings = append(o.findings, finding{sum.String(), "go test -tags proof ./verify/failover -run TestStrictFailoverPreservesExclusion -rounds 50 -timeout 30m"})
	}
	return o
}
