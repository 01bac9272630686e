//go:build unix

// Command proof runs the repository's long checks. Run it in the repository root:
//
//	go run ./verify/cmd/proof
//	go run ./verify/cmd/proof -list
//	go run ./verify/cmd/proof -shard 2/4
//	go run ./verify/cmd/proof -for 30m -only 'torture|games' -servers /opt/valkey-9/bin
//
// Tests and mutants always run to completion. Random searches, such as simulations and torture,
// have no end, so they share the time given by -for. The last line says how many of all proofs
// completed. The exit code is 1 for a violation, and 2 if a selected proof did not complete.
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
	"syscall"
	"time"

	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/torture"
)

// minBudget allows for the startup of a search.
const minBudget = 10 * time.Second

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
	budget := flag.Duration("for", 10*time.Minute, "time for the random searches of all shards together")
	only := flag.String("only", "", "regular expression: only proofs whose name matches")
	part := flag.String("shard", "1/1", "run part `I/N` of the proofs")
	list := flag.Bool("list", false, "list the proofs and exit")
	servers := flag.String("servers", os.Getenv("REDLATCH_SERVERS"), "directory with another redis-server or valkey-server; also $REDLATCH_SERVERS")
	seed := flag.Uint64("seed", 0, "random seed (default: a new one)")
	flag.Parse()

	all, err := proofs()
	if err != nil {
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
		return 0, fmt.Errorf("no proof in shard %s matches %q: see -list", *part, *only)
	}
	if *list {
		for _, p := range chosen {
			fmt.Printf("%-30s %s\n", p.name, p.description)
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
	fmt.Printf("%d of %d proofs, shard %s, seed %d, on %s\n", len(chosen), len(all), *part, *seed, version)
	var results []result
	for _, p := range chosen {
		if ctx.Err() != nil {
			break
		}
		r := p.within(ctx, share(*budget, p, matching), *seed)
		fmt.Println(r)
		results = append(results, r)
	}
	line, code := summarize(results, len(chosen), len(all))
	fmt.Println(line)
	return code, nil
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
