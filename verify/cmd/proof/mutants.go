//go:build unix

package main

import (
	"context"
	"regexp"

	"github.com/redlatch/redlatch/verify/mutants"
)

func mutantProof() proof {
	in := inputs{built: []string{"verify/mutants"}}
	var pythonModules []string
	for _, m := range mutants.All() {
		if m.IsPython() {
			pythonModules = append(pythonModules, m.PythonModule())
		} else {
			in.tested = append(in.tested, m.Dir)
		}
	}
	in = in.and(pythonTests(pythonModules...))
	p := fixed("mutants", "Mutation tests, which remove one safeguard each", in, testMutants)
	p.detects = "a surviving mutant"
	return p
}

func testMutants(ctx context.Context) outcome {
	tree, err := mutants.Open(".")
	if err != nil {
		return outcome{err: err}
	}
	o := outcome{unit: "mutants"}
	// A third worker uses the time in which a mutant makes its test hang.
	tree.Test(ctx, mutants.All(), 3, mutants.DefaultLimit, func(r mutants.Result) {
		o.count++
		if !r.Killed {
			o.findings = append(o.findings, finding{r.Name + ": " + r.Detail, "go run ./verify/cmd/mutants -only '" + regexp.QuoteMeta(r.Name) + "'"})
		}
	})
	return o
}
