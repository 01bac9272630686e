package period

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/once"
)

// failureName returns the name under which the period's latest failure is recorded. The period's
// own lock must stay free so that the job can be retried. A job whose name leaves no room for the
// suffix has no failure record.
func (p *Period) failureName() string { return p.Window.Lock(p.Name, p.Now) + "#failed" }

// SaveFailure replaces the period's failure record.
func (p *Period) SaveFailure(ctx context.Context, locks *redlatch.Locker, run once.Done, ttl time.Duration) error {
	if err := p.ClearFailure(ctx, locks); err != nil {
		return err
	}
	record, err := locks.TryLock(ctx, p.failureName(), redlatch.Options{TTL: ttl})
	if err != nil {
		return err
	}
	return once.Keep(record, p.Window, run, p.Now)
}

// lastFailure returns the period's latest failure, if any, in the Done field.
func (p *Period) lastFailure(ctx context.Context, locks *redlatch.Locker) (once.State, error) {
	q, err := locks.Inspect(ctx, p.failureName())
	if err != nil && !errors.Is(err, redlatch.ErrInvalid) {
		return once.State{}, err
	}
	return once.State{Done: once.Recorded(q.Seal()), Left: q.Seal().For}, nil
}

// ClearFailure removes the period's failure record, if any.
func (p *Period) ClearFailure(ctx context.Context, locks *redlatch.Locker) error {
	err := locks.Unseal(ctx, p.failureName())
	if errors.Is(err, redlatch.ErrNotHeld) || errors.Is(err, redlatch.ErrInvalid) {
		return nil
	}
	return err
}
