package period

import (
	"context"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// Status is everything the store records about one period.
type Status struct {
	once.State

	Attempts []once.Attempt
}

// Status reads the period's records.
func (p *Period) Status(ctx context.Context, locks *redlatch.Locker) (s Status, err error) {
	s.State, err = once.Look(ctx, locks, p.Key, p.Window, p.Asked)
	if err != nil {
		return s, err
	}
	s.Attempts, err = once.Attempts(ctx, locks, p.Key, p.Window, p.Asked)
	return s, err
}

// Text summarizes s in one line.
func (s *Status) Text() string {
	text := "not done"
	switch failed := s.Failure; {
	case len(s.Running) > 0:
		text = "running: " + view.HoldersText(s.Running, time.Now())
	case s.Done != nil:
		text = view.DoneText(*s.Done, s.Left)
	case failed != nil:
		text += fmt.Sprintf("; the last run, by %s, failed (%s) at %s",
			lease.Printable(failed.By), lease.Printable(failed.Value), failed.At.UTC().Format("2006-01-02 15:04:05 UTC"))
	case len(s.Attempts) == 0:
		text = "no run recorded"
	}
	if len(s.Attempts) > 0 {
		text += "; " + view.AttemptsText(s.Attempts)
	}
	return text
}

// JSON returns the document for s. cleared is the result of --reset, or nil.
func (s *Status) JSON(p *Period, store string, cleared *bool) StatusJSON {
	doc := StatusJSON{
		Schema: "redlatch.once/v1", Name: p.Key, Slot: view.Optional(p.Window.Name(p.Asked)), State: "never",
		LastFailure: doneOf(s.Failure, s.FailureLeft), Next: view.OptionalTime(p.Window.Next(p.Asked)), Cleared: cleared, Store: store,
	}
	switch {
	case len(s.Running) > 0:
		doc.State, doc.By = "running", new(view.NewHolder(s.Running[0], time.Now()))
	case s.Done != nil && s.Done.Failed:
		doc.State, doc.Done = "failed", doneOf(s.Done, s.Left)
	case s.Done != nil:
		doc.State, doc.Done = "done", doneOf(s.Done, s.Left)
	}
	for _, attempt := range s.Attempts {
		doc.Attempts = append(doc.Attempts, attemptJSON{By: attempt.By, At: view.Time{Time: attempt.At}})
	}
	return doc
}

// StatusJSON is the status of a job in one period, redlatch.once/v1.
type StatusJSON struct {
	Schema      string        `json:"schema"`
	Name        string        `json:"name"`
	Slot        *string       `json:"slot"`
	State       string        `json:"state"` // never, running, done, failed
	By          *view.Holder  `json:"running_by"`
	Done        *doneJSON     `json:"done"`
	LastFailure *doneJSON     `json:"last_failure,omitempty"` // the latest failure that allowed a retry
	Attempts    []attemptJSON `json:"attempts,omitempty"`     // with --attempts: the runs that were started
	Next        *view.Time    `json:"next_slot_at"`
	Cleared     *bool         `json:"forgotten,omitempty"` // with --reset: whether a record that blocked runs was cleared
	Store       string        `json:"store"`
}

type doneJSON struct {
	By     string    `json:"by"`
	At     view.Time `json:"at"`
	TookMS int64     `json:"took_ms"`
	LeftMS int64     `json:"left_ms"`
	Value  string    `json:"value,omitempty"`
}

type attemptJSON struct {
	By string    `json:"by"`
	At view.Time `json:"at"`
}

func doneOf(d *once.Done, left time.Duration) *doneJSON {
	if d == nil {
		return nil
	}
	return &doneJSON{By: d.By, At: view.Time{Time: d.At}, TookMS: d.Took.Milliseconds(), LeftMS: left.Milliseconds(), Value: d.Value}
}
