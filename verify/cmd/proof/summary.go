//go:build unix

package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// A proof is a long-running check.
type proof struct {
	name        string
	description string // for readers who are new to the repository
	detects     string // the violations that it detects
	weight      int    // relative share of the time budget
	run         func(ctx context.Context, budget time.Duration, seed uint64) outcome
}

// outcome is the result of a proof.
type outcome struct {
	coverage string    // amount of work done
	findings []finding // violations found
	err      error     // the proof could not run
}

type finding struct{ what, command string } // command reproduces the finding

type result struct {
	proof
	outcome

	took time.Duration
}

func (p proof) within(ctx context.Context, budget time.Duration, seed uint64) result {
	began := time.Now()
	o := p.run(ctx, budget, seed)
	return result{p, o, time.Since(began)}
}

func (r result) line() string {
	switch {
	case r.err != nil:
		return fmt.Sprintf("%-26s %6s  ERROR: %v", r.name, r.took.Round(time.Second), r.err)
	case len(r.findings) > 0:
		return fmt.Sprintf("%-26s %6s  FAULT: %d of %s", r.name, r.took.Round(time.Second), len(r.findings), r.detects)
	}
	return fmt.Sprintf("%-26s %6s  ok: %s", r.name, r.took.Round(time.Second), r.coverage)
}

type summary struct {
	seed    uint64
	server  string
	began   time.Time
	results []result
	left    []string // proofs that were not started
}

func (s summary) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nSummary after %v on %s\n", time.Since(s.began).Round(time.Second), s.server)
	faults := 0
	for _, r := range s.results {
		fmt.Fprintf(&b, "\n%s\n", r.description)
		fmt.Fprintf(&b, "    coverage    %s, in %v\n", r.coverage, r.took.Round(time.Second))
		fmt.Fprintf(&b, "    detects     %s: %d\n", r.detects, len(r.findings))
		if r.err != nil {
			fmt.Fprintf(&b, "    ERROR       %v\n", r.err)
		}
		for _, f := range r.findings {
			fmt.Fprintf(&b, "    FAULT       %s\n    rerun       %s\n", strings.ReplaceAll(strings.TrimSpace(f.what), "\n", "\n                "), f.command)
		}
		faults += len(r.findings)
	}
	if len(s.left) > 0 {
		fmt.Fprintf(&b, "\nNot started: %s\n", strings.Join(s.left, ", "))
	}
	fmt.Fprintf(&b, "\nViolations: %d\n", faults)
	return b.String()
}

// exit is the command's exit code.
func (s summary) exit() int {
	code := 0
	for _, r := range s.results {
		if len(r.findings) > 0 {
			return 1
		}
		if r.err != nil {
			code = 2
		}
	}
	return code
}
