//go:build unix

// Command proof tries for as long as it is given to make locks fail, in every way that this repository knows, and says what came of it.
//
//	go run ./verify/cmd/proof -for 30m
//	go run ./verify/cmd/proof -list
//	go run ./verify/cmd/proof -only 'torture|games' -servers /opt/valkey-9/bin
//
// The time is shared out among the proofs; what one leaves over goes to those after it. An interrupt ends it with what there is by then. It
// exits with 1 if something was seen that must not be, and with 2 if a proof itself did not work.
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
	lasts := flag.Duration("for", 10*time.Minute, "how long all of them may take together")
	only := flag.String("only", "", "regular expression: only proofs whose name matches")
	list := flag.Bool("list", false, "say what there is, and do nothing")
	servers := flag.String("servers", os.Getenv("REDLATCH_SERVERS"), "directory with another redis-server or valkey-server; also $REDLATCH_SERVERS")
	seed := flag.Uint64("seed", 0, "of whatever is left to chance; 0: a new one")
	flag.Parse()

	pattern, err := regexp.Compile(*only)
	if err != nil {
		return fail(err)
	}
	chosen := slices.DeleteFunc(proofs(), func(p proof) bool { return !pattern.MatchString(p.name) })
	if len(chosen) == 0 {
		return fail(fmt.Errorf("no proof is called %q; -list names them", *only))
	}
	if *list {
		for _, p := range chosen {
			fmt.Printf("%-26s %s\n", p.name, p.tries)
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
	fmt.Printf("%d proofs within %v, seed %d, on %s\n", len(chosen), *lasts, *seed, version)
	s := summary{seed: *seed, server: version, began: time.Now()}
	for i, p := range chosen {
		if ctx.Err() != nil {
			s.left = append(s.left, p.name)
			continue
		}
		r := p.within(ctx, share(*lasts-time.Since(s.began), chosen[i:]), *seed)
		fmt.Println(r.line())
		s.results = append(s.results, r)
	}
	fmt.Print(s)
	return s.exit()
}

// share is the first one's part of the time that is left. None has less than ten seconds: in less it could not begin.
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
