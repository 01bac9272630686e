package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/once"
)

// failureName returns the name under which the period's latest failure is recorded. The period's
// own lock must stay free so that the job can be retried. A job whose name leaves no room for the
// suffix has no failure record.
func (p *period) failureName() string { return p.window.Lock(p.name, p.now) + "#failed" }

// recordFailure records a failed run for once --status. The record does not affect whether the job
// runs again, so an error here does not change the exit code.
func (r *running) recordFailure(held *redlatch.Held, began time.Time, code int, stopped error) {
	if r.only == nil || held == nil || held.Degraded() != nil || r.outage {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	run := once.Record(held, began, "", cmp.Or(stopped, fmt.Errorf("exit code %d", code)))
	if err := r.only.saveFailure(ctx, r.locks, run, r.o.ttl); err != nil {
		r.detail("cannot record the failure of %s: %s", r.only.shown(), explain(err).msg)
	}
}

func (p *period) saveFailure(ctx context.Context, locks *redlatch.Locker, run once.Done, ttl time.Duration) error {
	if err := p.clearFailure(ctx, locks); err != nil {
		return err
	}
	record, err := locks.TryLock(ctx, p.failureName(), redlatch.Options{TTL: ttl})
	if err != nil {
		return err
	}
	return once.Keep(record, p.window, run, p.now)
}

// lastFailure returns the period's latest failure, if any, in the Done field.
func (p *period) lastFailure(ctx context.Context, locks *redlatch.Locker) (once.State, error) {
	q, err := locks.Inspect(ctx, p.failureName())
	if err != nil && !errors.Is(err, redlatch.ErrInvalid) {
		return once.State{}, err
	}
	return once.State{Done: once.Recorded(q.Seal()), Left: q.Seal().For}, nil
}

func (p *period) clearFailure(ctx context.Context, locks *redlatch.Locker) error {
	err := locks.Unseal(ctx, p.failureName())
	if errors.Is(err, redlatch.ErrNotHeld) || errors.Is(err, redlatch.ErrInvalid) {
		return nil
	}
	return err
}
