//go:build unix

// Command proof runs the repository's long checks. Run it in the repository root:
//
//	go run ./verify/cmd/proof
//	go run ./verify/cmd/proof -list
//	go run ./verify/cmd/proof -prerelease -shard 2/4
//	go run ./verify/cmd/proof -release
//	go run ./verify/cmd/proof -for 30m -only 'torture|games' -servers /opt/valkey-9/bin
//
// Tests and mutants always run to completion. Random searches, such as simulations and torture,
// have no end, so they share the time given by -for. With -prerelease, it runs a second set of proofs
// instead, which download or build other servers and releases.
//
// The last line says how many proofs of the set completed. The exit code is 1 for a violation, and 2
// if a selected proof did not complete.
//
// With -release, it runs all that a release requires: the stages of .ci/run, the tests for Windows,
// the builds for every platform and both sets. It records each pass in verify/.release-check, skips the
// parts that have passed with the same inputs, and ends with a table. With -status, it only prints
// that table. Both exit with 2 if a part is missing.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/torture"
)

const (
	defaultBudget = 8 * time.Minute
	releaseBudget = 30 * time.Minute // gives torture and simulation a fifth of the release check
	minBudget     = 10 * time.Second // allows for the startup of a search
	maxConcurrent = 3                // proofs that mostly wait
)

func main() {
	torture.Worker()
	code, err := run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "proof:", err)
		code = 2
	}
	os.Exit(code)
}

func run() (code int, err error) {
	budget := flag.Duration("for", 0, fmt.Sprintf("time for the random searches of all shards together (default %v, or %v with -release)", defaultBudget, releaseBudget))
	prerelease := flag.Bool("prerelease", false, "run the pre-release set instead: other server versions, mixed releases and benchmarks")
	release := flag.Bool("release", false, "run the parts that a release requires and that have not yet passed")
	status := flag.Bool("status", false, "print the state of the parts that a release requires, and exit")
	only := flag.String("only", "", "regular expression: only proofs whose name matches")
	part := flag.String("shard", "1/1", "run part `I/N` of the proofs")
	list := flag.Bool("list", false, "list the proofs and exit")
	servers := flag.String("servers", os.Getenv("REDLATCH_SERVERS"), "directory with another redis-server or valkey-server; also $REDLATCH_SERVERS")
	seed := flag.Uint64("seed", 0, "random seed (default: a new one)")
	flag.Parse()

	set, proofs := "regular", regularProofs
	switch {
	case *release, *status:
		set, proofs = "release", releaseProofs
	case *prerelease:
		set, proofs = "pre-release", prereleaseProofs
	}
	all, err := proofs()
	if err != nil {
		return 0, err
	}
	if *status {
		return 0, checkRelease(context.Background(), os.Stdout, all, nil, nil)
	}
	if *budget, err = searchTime(*budget, *release); err != nil {
		return 0, err
	}
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return 0, err
	}
	matching := slices.DeleteFunc(slices.Clone(all), func(p proof) bool { return !pattern.MatchString(p.name) })
	chosen, err := shard(matching, *part)
	if err != nil {
		return 0, err
	}
	if len(chosen) == 0 {
		return 0, fmt.Errorf("no %s proof in shard %s matches %q: see -list and -prerelease", set, *part, *only)
	}
	if *list {
		for _, p := range chosen {
			fmt.Printf("%-36s %s\n", p.name, p.description)
		}
		return 0, nil
	}
	version, restore, err := serversFrom(*servers)
	if err != nil {
		return 0, err
	}
	defer restore()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client.Silence()

	*seed = cmp.Or(*seed, rand.Uint64()>>1)
	fmt.Printf("%d of %d %s proofs, shard %s, seed %d, on %s\n", len(chosen), len(all), set, *part, *seed, version)
	began := time.Now()
	sharing := matching
	if *release {
		sharing = all // a part takes the same time however it was selected
	}
	runOne := func(p proof) result {
		r := p.within(ctx, share(*budget, p, sharing), *seed)
		fmt.Println(r)
		return r
	}
	if *release {
		return 0, checkRelease(ctx, os.Stdout, all, chosen, runOne)
	}
	line, code := summarize(runAll(ctx, chosen, runOne), set, len(chosen), len(all))
	fmt.Printf("%s; took %v\n", line, time.Since(began).Round(time.Second))
	return code, nil
}

// searchTime returns the time for all random searches, given the value of -for.
func searchTime(requested time.Duration, isRelease bool) (time.Duration, error) {
	if !isRelease {
		return cmp.Or(requested, defaultBudget), nil
	}
	if requested != 0 && requested < releaseBudget {
		return 0, fmt.Errorf("-for %v is too short for a release: use at least %v", requested, releaseBudget)
	}
	return cmp.Or(requested, releaseBudget), nil
}

// runAll starts the proofs in order until ctx ends. Concurrent proofs run several at a time, and
// every other proof has the machine to itself.
func runAll(ctx context.Context, proofs []proof, run func(proof) result) []result {
	results := make([]result, len(proofs))
	slots := make(chan struct{}, maxConcurrent)
	var running sync.WaitGroup
	started := 0
	for i, p := range proofs {
		if !p.concurrent {
			running.Wait()
		}
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		started++
		running.Go(func() {
			results[i] = run(p)
			<-slots
		})
		if !p.concurrent {
			running.Wait()
		}
	}
	running.Wait()
	return results[:started]
}

// shard returns every Nth proof, starting with the Ith, for a part of the form "I/N".
func shard(proofs []proof, part string) ([]proof, error) {
	var i, n int
	if _, err := fmt.Sscanf(part+"\n", "%d/%d\n", &i, &n); err != nil || i < 1 || i > n {
		return nil, fmt.Errorf("invalid shard %q: use I/N with I from 1 to N, such as 2/4", part)
	}
	var some []proof
	for ; i <= len(proofs); i += n {
		some = append(some, proofs[i-1])
	}
	return some, nil
}

// share returns p's part of the budget.
func share(budget time.Duration, p proof, proofs []proof) time.Duration {
	all := 0
	for _, other := range proofs {
		all += other.weight
	}
	return max(minBudget, budget*time.Duration(p.weight)/time.Duration(max(all, 1)))
}
