//go:build unix

// Command bounds measures how early a partitioned holder stops before the next one acquires its
// lock, and how promptly calls to a paused server return. See packages cutoff and deadline. It
// exits with 1 if a holder stopped too late, more than 1% of calls exceeded their deadline by half,
// or a call left state behind.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/redlatch/redlatch/verify/cutoff"
	"github.com/redlatch/redlatch/verify/deadline"
)

func main() {
	rounds := flag.Int("rounds", 200, "number of partitioned holders, and of calls to a paused server")
	lanes := flag.Int("lanes", 8, "number of concurrent partitioned holders")
	ttl := flag.Duration("ttl", 300*time.Millisecond, "minimum TTL of a partitioned holder; the maximum is 5/3 of it")
	seed := flag.Uint64("seed", rand.Uint64(), "seed for fault timing")
	flag.Parse()

	fmt.Println("seed", *seed)
	cut, err := cutoff.Run(context.Background(), cutoff.Config{Rounds: *rounds, Lanes: *lanes, TTL: *ttl, Seed: *seed})
	check(err)
	fmt.Printf("partition: time from context cancellation to the next acquisition: %v\n", cut.Margins)
	calls, err := deadline.Run(context.Background(), deadline.Config{Calls: *rounds, Seed: *seed})
	check(err)
	fmt.Print(calls)
	for _, fault := range cut.Faults {
		fmt.Println(fault)
	}
	if len(cut.Faults)+len(calls.Faults) > 0 || cut.Margins.At(0) <= 0 || calls.All.At(0.99) > deadline.Deadline*3/2 {
		os.Exit(1)
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bounds:", err)
		os.Exit(2)
	}
}
