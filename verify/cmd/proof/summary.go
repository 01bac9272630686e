//go:build unix

package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// proof is one way to find a fault.
type proof struct {
	name   string
	tries  string // what it does, for a reader who does not know the repository
	never  string // what must never be seen
	weight int    // its part of the time
	run    func(ctx context.Context, lasts time.Duration, seed uint64) outcome
}

// outcome is what came of a proof.
type outcome struct {
	much     string    // of what it has tried
	findings []finding // what must never be
	err      error     // the proof itself did not work
}

type finding struct{ what, again string } // again is the command that repeats it

type result struct {
	proof
	outcome

	took time.Duration
}

func (p proof) within(ctx context.Context, lasts time.Duration, seed uint64) result {
	began := time.Now()
	o := p.run(ctx, lasts, seed)
	return result{p, o, time.Since(began)}
}

func (r result) line() string {
	switch {
	case r.err != nil:
		return fmt.Sprintf("%-26s %6s  DID NOT WORK: %v", r.name, r.took.Round(time.Second), r.err)
	case len(r.findings) > 0:
		return fmt.Sprintf("%-26s %6s  FAULT: %d of %s", r.name, r.took.Round(time.Second), len(r.findings), r.never)
	}
	return fmt.Sprintf("%-26s %6s  ok: %s", r.name, r.took.Round(time.Second), r.much)
}

type summary struct {
	seed    uint64
	server  string
	began   time.Time
	results []result
	left    []string // that were not begun
}

func (s summary) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nWHAT WAS TRIED, in %v, on %s\n", time.Since(s.began).Round(time.Second), s.server)
	faults := 0
	for _, r := range s.results {
		fmt.Fprintf(&b, "\n%s\n", r.tries)
		fmt.Fprintf(&b, "    how much    %s, in %v\n", r.much, r.took.Round(time.Second))
		fmt.Fprintf(&b, "    never       %s: %d\n", r.never, len(r.findings))
		if r.err != nil {
			fmt.Fprintf(&b, "    BUT         it did not work: %v\n", r.err)
		}
		for _, f := range r.findings {
			fmt.Fprintf(&b, "    FAULT       %s\n    again       %s\n", strings.ReplaceAll(strings.TrimSpace(f.what), "\n", "\n                "), f.again)
		}
		faults += len(r.findings)
	}
	if len(s.left) > 0 {
		fmt.Fprintf(&b, "\nNot begun: %s\n", strings.Join(s.left, ", "))
	}
	fmt.Fprintf(&b, "\nSeen that must never be: %d\n", faults)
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
