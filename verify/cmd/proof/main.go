//go:build unix

// Command proof runs the repository's long checks within a time budget and summarizes the results.
//
//	go run ./verify/cmd/proof -for 30m
//	go run ./verify/cmd/proof -list
//	go run ./verify/cmd/proof -only 'torture|games' -servers /opt/valkey-9/bin
//
// The budget is divided among the proofs, and unused time goes to later ones. An interrupt prints
// the results so far. The exit code is 1 for a violation and 2 if a proof could not run.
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

func main() {
	torture.Worker()
	os.Exit(run())
}

func run() int {
	budget := flag.Duration("for", 10*time.Minute, "total time budget")
	only := flag.String("only", "", "regular expression: only proofs whose name matches")
	list := flag.Bool("list", false, "list the proofs and exit")
	servers := flag.String("servers", os.Getenv("REDLATCH_SERVERS"), "directory with another redis-server or valkey-server; also $REDLATCH_SERVERS")
	seed := flag.Uint64("seed", 0, "random seed (default: a new one)")
	flag.Parse()

	pattern, err := regexp.Compile(*only)
	if err != nil {
		return fail(err)
	}
	chosen := slices.DeleteFunc(proofs(), func(p proof) bool { return !pattern.MatchString(p.name) })
	if len(chosen) == 0 {
		return fail(fmt.Errorf("no proof matches %q: see -list", *only))
	}
	if *list {
		for _, p := range chosen {
			fmt.Printf("%-26s %s\n", p.name, p.description)
		}
		return 0
	}
	version, restore, err := serversFrom(*servers)
	if err != nil {
		return fail(err)
	}
	defer restore()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client.Silence()

	*seed = cmp.Or(*seed, rand.Uint64()>>1)
	fmt.Printf("%d proofs within %v, seed %d, on %s\n", len(chosen), *budget, *seed, version)
	s := summary{seed: *seed, server: version, began: time.Now()}
	for i, p := range chosen {
		if ctx.Err() != nil {
			s.left = append(s.left, p.name)
			continue
		}
		r := p.within(ctx, share(*budget-time.Since(s.began), chosen[i:]), *seed)
		fmt.Println(r.line())
		s.results = append(s.results, r)
	}
	fmt.Print(s)
	return s.exit()
}

// share returns the first proof's share of the remaining time, at least ten seconds to allow for
// startup.
func share(left time.Duration, proofs []proof) time.Duration {
	all := 0
	for _, p := range proofs {
		all += p.weight
	}
	return max(10*time.Second, left*time.Duration(proofs[0].weight)/time.Duration(all))
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, "proof:", err)
	return 2
}
