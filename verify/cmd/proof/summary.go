//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// A proof is a long-running check.
type proof struct {
	name        string
	description string // for readers who are new to the repository
	detects     string // the violations that it detects
	weight      int    // a random search's share of the time budget; other proofs run to completion
	concurrent  bool   // it tolerates the load of other concurrent proofs
	setFlag     string // selects its set in the command that reruns it
	inputs      inputs // an edit to one of them outdates a recorded pass
	run         func(ctx context.Context, budget time.Duration, seed uint64) outcome
}

// fixed returns a proof that consists of a fixed set of tests.
func fixed(name, description string, in inputs, run func(context.Context) outcome) proof {
	return proof{
		name: name, description: description, detects: "a test failure", inputs: in,
		run: func(ctx context.Context, _ time.Duration, _ uint64) outcome { return run(ctx) },
	}
}

// search returns a proof that runs for its share of the time budget.
func search(name, description, detects string, weight int, in inputs, run func(ctx context.Context, budget time.Duration, seed uint64) outcome) proof {
	return proof{name: name, description: description, detects: detects, weight: weight, inputs: in, run: run}
}

// outcome is the result of a proof.
type outcome struct {
	count    int       // amount of work done
	unit     string    // of count, such as "tests"
	detail   string    // more about the work, if any
	table    []string  // the rows of a Markdown table that its tests printed, if any
	findings []finding // violations found
	err      error     // the proof did not complete
}

type finding struct {
	what    string
	command string // reproduces the finding; by default, the one that runs the proof
}

func (o outcome) passed() bool { return o.err == nil && len(o.findings) == 0 }

func (o outcome) coverage() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %s, %s", o.count, o.unit, o.detail), ", ")
}

type result struct {
	proof
	outcome

	took time.Duration
}

func (p proof) within(ctx context.Context, budget time.Duration, seed uint64) result {
	began := time.Now()
	o := p.run(ctx, budget, seed)
	switch {
	case ctx.Err() != nil:
		o.err = errors.New("interrupted after " + o.coverage())
	case o.count == 0 && o.passed():
		o.err = errors.New("nothing was tested")
	}
	return result{p, o, time.Since(began)}
}

func (r result) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-36s %6s  ", r.name, r.took.Round(time.Second))
	switch {
	case r.err != nil:
		fmt.Fprintf(&b, "ERROR: %v", r.err)
	case len(r.findings) > 0:
		fmt.Fprintf(&b, "FAULT: %s", r.detects)
	default:
		fmt.Fprintf(&b, "ok: %s", r.coverage())
	}
	for _, row := range r.table {
		fmt.Fprintf(&b, "\n    %s", row)
	}
	for _, f := range r.findings {
		rerun := cmp.Or(f.command, "go run ./verify/cmd/proof "+r.setFlag+"-only '^"+regexp.QuoteMeta(r.name)+"$'")
		fmt.Fprintf(&b, "\n    %s\n    rerun: %s", strings.ReplaceAll(strings.TrimSpace(f.what), "\n", "\n    "), rerun)
	}
	return b.String()
}

// summarize returns the last line of the output and the exit code. Of all the proofs in the set,
// chosen were selected for this run.
func summarize(results []result, set string, chosen, all int) (line string, code int) {
	completed, violations := 0, 0
	for _, r := range results {
		violations += len(r.findings)
		if r.err == nil {
			completed++
		}
	}
	scope := "complete"
	if completed < all {
		scope = "partial"
	}
	line = fmt.Sprintf("%s: %d of %d %s proofs ran to completion; %d violations", scope, completed, all, set, violations)
	if completed < chosen {
		line, code = fmt.Sprintf("%s; %d selected proofs did not complete", line, chosen-completed), 2
	}
	if violations > 0 {
		code = 1
	}
	return line, code
}
