// Command sim runs the deterministic simulator.
//
//	go run ./verify/sim/cmd/sim -seed 7                  # one seed
//	go run ./verify/sim/cmd/sim -seed 1 -seeds 100000    # a range of seeds
//	go run ./verify/sim/cmd/sim -for 10m                 # for ten minutes, from a random seed
//	go run ./verify/sim/cmd/sim -seed 7 -calm -without 2,3 -trace 500
//
// If a run violates an invariant, sim shrinks it, prints it and exits with status 1.
package main

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/verify/sim"
)

func main() {
	seed := flag.Uint64("seed", 0, "first seed; 0 picks a random one")
	seeds := flag.Int("seeds", 1, "number of seeds")
	lasts := flag.Duration("for", 0, "keep running seeds for this long")
	without := flag.String("without", "", "run one seed without these faults, such as 0,3")
	calm := flag.Bool("calm", false, "run one seed without lost, late or duplicate requests")
	strict := flag.Bool("strict", false, "wait for all replicas and require safety across failovers")
	crowds := flag.Bool("crowds", false, "use read-write locks and semaphores")
	trace := flag.Int("trace", 0, "run one seed and print this many of its last events")
	workers := flag.Int("workers", runtime.GOMAXPROCS(0), "number of parallel runs")
	flag.Parse()
	if *seed == 0 {
		*seed = rand.Uint64() / 2
		fmt.Println("from seed", *seed)
	}
	if *without != "" || *calm || *trace > 0 {
		one(sim.Config{Seed: *seed, Strict: *strict, Crowds: *crowds, Calm: *calm, Trace: *trace, Without: numbers(*without)})
		return
	}
	if *lasts > 0 {
		*seeds = math.MaxInt
	}
	many(sim.Config{Seed: *seed, Strict: *strict, Crowds: *crowds}, *seeds, *workers, *lasts)
}

func numbers(text string) []int {
	var all []int
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' }) {
		n, err := strconv.Atoi(part)
		if err != nil {
			fmt.Fprintf(os.Stderr, "sim: invalid -without %q: want a list of numbers, such as 0,3\n", text)
			os.Exit(2)
		}
		all = append(all, n)
	}
	return all
}

func one(g sim.Config) {
	r := sim.Run(g)
	if r.Failure == "" {
		for _, line := range r.Trace {
			fmt.Println(line)
		}
	}
	fmt.Println(r)
	if r.Failure != "" {
		os.Exit(1)
	}
}

func many(first sim.Config, seeds, workers int, lasts time.Duration) {
	began := time.Now()
	var sum sim.Sum
	failed := false
	sim.Search(first, seeds, workers, func(r sim.Result) bool {
		sum.Add(r)
		if r.Failure != "" {
			failed = true
			fmt.Println(r)
			return false
		}
		return lasts == 0 || time.Since(began) < lasts
	})
	fmt.Println(sum.Summary(time.Since(began)))
	if failed {
		os.Exit(1)
	}
}
