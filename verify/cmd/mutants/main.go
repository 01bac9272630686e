//go:build unix

// Command mutants removes redlatch's safeguards one at a time, and reports the removals that no
// test detects. Run it in the repository root:
//
//	go run ./verify/cmd/mutants                  # all
//	go run ./verify/cmd/mutants -only 'ticket'   # those whose name or file matches
//	go run ./verify/cmd/mutants -list
//
// The exit code is 1 if a mutant survives, and 2 if not all were tested. It assumes that the
// unmodified code passes the tests.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"time"

	"github.com/redlatch/redlatch/verify/mutants"
)

func main() {
	code, err := run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		code = 2
	}
	os.Exit(code)
}

func run() (code int, err error) {
	only := flag.String("only", "", "regular expression; only mutants whose name or file matches")
	list := flag.Bool("list", false, "list the mutants and exit")
	workers := flag.Int("workers", 2, "mutants at a time")
	limit := flag.Duration("limit", mutants.DefaultLimit, "test timeout per mutant")
	flag.Parse()
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return 0, err
	}
	tree, err := mutants.Open(".")
	if err != nil {
		return 0, err
	}
	chosen := slices.DeleteFunc(mutants.All(), func(m mutants.Mutant) bool {
		return !pattern.MatchString(m.Name) && !pattern.MatchString(m.File)
	})
	if len(chosen) == 0 {
		return 0, fmt.Errorf("no mutant matches %q: see -list", *only)
	}
	if *list {
		for _, m := range chosen {
			fmt.Printf("%-70s %s\n", m.Name, m.File)
		}
		return 0, nil
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	tested, survived := 0, 0
	tree.Test(ctx, chosen, *workers, *limit, func(r mutants.Result) {
		tested++
		state := "killed"
		if !r.Killed {
			state = "SURVIVED"
			survived++
		}
		fmt.Printf("%-8s %6v  %s: %s\n", state, r.Took.Round(time.Second/10), r.Name, r.Detail)
	})
	fmt.Printf("tested %d of %d mutants; %d survived\n", tested, len(mutants.All()), survived)
	if tested < len(chosen) && survived == 0 {
		return 0, context.Cause(ctx)
	}
	return min(survived, 1), nil
}
