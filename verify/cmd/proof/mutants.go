//go:build unix

package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/redlatch/redlatch/verify/mutants"
)

const mutantsPerProof = 32

// mutantProofs divides all mutants into proofs of a few minutes each.
func mutantProofs() []proof {
	var all []proof
	first, total := 1, len(mutants.All())
	for some := range slices.Chunk(mutants.All(), mutantsPerProof) {
		last := first + len(some) - 1
		all = append(all, proof{
			name:        fmt.Sprintf("mutants/%d-%d", first, last),
			description: fmt.Sprintf("Mutation tests %d to %d of %d, which remove one safeguard each", first, last, total),
			detects:     "a surviving mutant",
			run:         func(ctx context.Context, _ time.Duration, _ uint64) outcome { return testMutants(ctx, some) },
		})
		first = last + 1
	}
	return all
}

func testMutants(ctx context.Context, some []mutants.Mutant) outcome {
	tree, err := mutants.Open(".")
	if err != nil {
		return outcome{err: err}
	}
	o := outcome{unit: "mutants"}
	tree.Test(ctx, some, 2, mutants.DefaultLimit, func(r mutants.Result) {
		o.count++
		if !r.Killed {
			o.findings = append(o.findings, finding{r.Name + ": " + r.Detail, "go run ./verify/cmd/mutants -only '" + regexp.QuoteMeta(r.Name) + "'"})
		}
	})
	return o
}
