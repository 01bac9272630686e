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

// proofs are all there are.
func proofs() []proof {
	all := []proof{
		games("games", "Games on a clock of their own: processes pause and die, clocks step, the network loses and repeats, Redis crashes and forgets", sim.Config{}),
		games("games/strict", "The same where a lock waits for all replicas, and masters fail over", sim.Config{Strict: true}),
		games("games/crowds", "The same with readers, writers and semaphores", sim.Config{Crowds: true}),
		{"games/quorum", "The same with locks that a majority of independent servers must grant", "two holders, or a fence that does not grow", 3, quorums},
	}
	all = append(all, tortureProofs()...)
	return append(all,
		proof{"failover", "Sentinel makes a replica the master while locks are held, and the replicas were cut off before; locks wait for all replicas", "two holders", 4, failovers},
		proof{"etcd", "Locks on the newest etcd 3.5, 3.6 and 3.7: all that a store must do, and leaders that are frozen for longer than a lease", "a test that fails", 8, etcds},
		proof{"newest", "Locks on the newest Redis, Valkey and PostgreSQL and on PostgreSQL 10, which micromamba installs: all that a store must do", "a test that fails", 3, newest},
		proof{"duel", "Sequences of calls, on a real server by our scripts and in the model that the games use", "another answer", 3, duel},
		proof{"tests", "The long tests of each package, most of them with Go's race detector", "a test that fails", 16, tests},
		proof{"mutants", "Protections are taken out of the code, one at a time, and its tests run", "a protection that can be missing, and all tests pass", 8, mutants},
	)
}

// each plays games on all processors until play says no or the time is over.
func each(ctx context.Context, lasts time.Duration, from uint64, play func(seed uint64) bool) {
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()
	next := make(chan uint64)
	var work sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		work.Go(func() {
			for seed := range next {
				if !play(seed) {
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

func games(name, tries string, first sim.Config) proof {
	return proof{name, tries, "two holders, a fence that does not grow, a lock that is never free again", 3, func(ctx context.Context, lasts time.Duration, seed uint64) (o outcome) {
		var mu sync.Mutex
		var sum sim.Sum
		each(ctx, lasts, seed, func(seed uint64) bool {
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
		o.much = fmt.Sprintf("%d games, %.0f hours in them, %d times a lock was held", sum.Runs, sum.Virtual.Hours(), sum.Holds)
		return o
	}}
}

func quorums(ctx context.Context, lasts time.Duration, seed uint64) (o outcome) {
	var mu sync.Mutex
	played, holds := 0, 0
	each(ctx, lasts, seed, func(seed uint64) bool {
		r := redlock.Run(seed)
		mu.Lock()
		defer mu.Unlock()

		played, holds = played+1, holds+r.Holds
		if r.Failure != "" {
			o.findings = append(o.findings, finding{r.Failure, fmt.Sprintf("go test ./verify/sim/redlock -run TestSeeds -seed %d -seeds 1", seed)})
		}
		return r.Failure == ""
	})
	o.much = fmt.Sprintf("%d games, %d times a lock was held", played, holds)
	return o
}

func failovers(ctx context.Context, lasts time.Duration, _ uint64) outcome {
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()
	sum, err := failover.Run(ctx, failover.Options{Rounds: 1 << 30, Strict: true, Log: func(string, ...any) {}})
	if ctx.Err() != nil || errors.Is(err, context.Canceled) {
		err = nil // the round that the end has come upon does not count
	}
	o := outcome{much: fmt.Sprintf("%d fail-overs", sum.Rounds), err: err}
	if sum.Doubles > 0 {
		o.findings = append(o.findings, finding{sum.String(), "go test -tags proof ./verify/failover -run TestStrictFailoverPreservesExclusion -rounds 50 -timeout 30m"})
	}
	return o
}
