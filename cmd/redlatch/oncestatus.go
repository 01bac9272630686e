package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// onceJSON is the status of a job in one period, redlatch.once/v1.
type onceJSON struct {
	Schema      string      `json:"schema"`
	Name        string      `json:"name"`
	Slot        *string     `json:"slot"`
	State       string      `json:"state"` // never, running, done, failed
	By          *holderJSON `json:"running_by"`
	Done        *doneJSON   `json:"done"`
	LastFailure *doneJSON   `json:"last_failure,omitempty"` // the latest failure that allowed a retry
	Tries       []tryJSON   `json:"attempts,omitempty"`     // with --attempts: the runs that were started
	Next        *stamp      `json:"next_slot_at"`
	Forgot      *bool       `json:"forgotten,omitempty"` // with --reset: whether a record that blocked runs was cleared
	Store       string      `json:"store"`
}

type doneJSON struct {
	By     string `json:"by"`
	At     stamp  `json:"at"`
	TookMS int64  `json:"took_ms"`
	LeftMS int64  `json:"left_ms"`
	Value  string `json:"value,omitempty"`
}

type tryJSON struct {
	By string `json:"by"`
	At stamp  `json:"at"`
}

// codeNoSuccess is the exit code of --require-success when no run has succeeded.
const codeNoSuccess = 1

// onceStatus implements --status and --reset.
func (a *app) onceStatus(args []string, o *onceOptions, p *period) error {
	switch {
	case len(args) == 0:
		return usage("the lock name is missing")
	case len(args) > 1:
		first := args[1]
		if first == "--" && len(args) > 2 {
			first = args[2]
		}
		return usage("--status and --reset do not take a command, got %s", quoted(first))
	}
	if _, err := p.lock(args[0]); err != nil {
		return err
	}
	if o.reset && !o.yes {
		f := usage("--reset allows the job to run again in this period")
		f.next = "add --yes to confirm"
		return f
	}
	a.readOnly = true
	return a.withLocker(redlatch.Config{}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		var cleared *bool
		if o.reset {
			was, err := a.resetPeriod(ctx, locks, p)
			if err != nil || !a.json {
				return err
			}
			cleared = &was
		}
		s, err := p.status(ctx, locks)
		if err != nil {
			return err
		}
		if o.status {
			a.code = s.exitCode(o)
		}
		if a.json {
			a.document(a.out, s.json(p, store, cleared))
		} else {
			fmt.Fprintf(a.out, "%s: %s\n", p.shown(), s.text())
		}
		return nil
	})
}

// resetPeriod clears the period's records and reports whether a run or attempt had been counted.
func (a *app) resetPeriod(ctx context.Context, locks *redlatch.Locker, p *period) (bool, error) {
	cleared, err := once.Reset(ctx, locks, p.name, p.window, p.now)
	switch {
	case err != nil:
		return cleared, err
	case cleared:
		a.info("%s: reset; the job can run again", p.shown())
	default:
		a.info("%s has not completed; the job can already run", p.shown())
	}
	return cleared, p.clearFailure(ctx, locks)
}

// periodStatus is everything the store records about one period.
type periodStatus struct {
	once.State

	attempts []once.Attempt
	failure  once.State
}

func (p *period) status(ctx context.Context, locks *redlatch.Locker) (s periodStatus, err error) {
	if s.State, err = once.Look(ctx, locks, p.name, p.window, p.now); err != nil {
		return s, err
	}
	if s.attempts, err = once.Attempts(ctx, locks, p.name, p.window, p.now); err != nil {
		return s, err
	}
	s.failure, err = p.lastFailure(ctx, locks)
	return s, err
}

func (s *periodStatus) exitCode(o *onceOptions) int {
	switch {
	case o.requireSuccess && (s.Done == nil || s.Done.Failed):
		return codeNoSuccess
	case o.requireSuccess:
		return 0
	case len(s.Running) > 0:
		return o.conflict
	case s.Done != nil, o.attempts > 0 && len(s.attempts) >= o.attempts:
		return o.done
	}
	return 0
}

func (s *periodStatus) text() string {
	text := "not done"
	switch failed := s.failure.Done; {
	case len(s.Running) > 0:
		text = "running: " + heldBy(s.Running, time.Now())
	case s.Done != nil:
		text = doneText(*s.Done, s.Left)
	case failed != nil:
		text += fmt.Sprintf("; the last run, by %s, failed (%s) at %s",
			lease.Printable(failed.By), lease.Printable(failed.Value), failed.At.UTC().Format("2006-01-02 15:04:05 UTC"))
	case len(s.attempts) == 0:
		text = "no run recorded"
	}
	if len(s.attempts) > 0 {
		text += "; " + attemptsText(s.attempts)
	}
	return text
}

func (s *periodStatus) json(p *period, store string, cleared *bool) onceJSON {
	doc := onceJSON{
		Schema: "redlatch.once/v1", Name: p.name, Slot: known(p.window.Name(p.now)), State: "never",
		LastFailure: doneOf(s.failure), Next: at(p.window.Next(p.now)), Forgot: cleared, Store: store,
	}
	switch {
	case len(s.Running) > 0:
		doc.State, doc.By = "running", new(holderOf(s.Running[0], time.Now()))
	case s.Done != nil && s.Done.Failed:
		doc.State, doc.Done = "failed", doneOf(s.State)
	case s.Done != nil:
		doc.State, doc.Done = "done", doneOf(s.State)
	}
	for _, attempt := range s.attempts {
		doc.Tries = append(doc.Tries, tryJSON{attempt.By, stamp{attempt.At}})
	}
	return doc
}

func doneOf(s once.State) *doneJSON {
	if s.Done == nil {
		return nil
	}
	return &doneJSON{s.Done.By, stamp{s.Done.At}, s.Done.Took.Milliseconds(), s.Left.Milliseconds(), s.Done.Value}
}
