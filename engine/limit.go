package engine

import (
	"context"

	"github.com/redlatch/redlatch/internal/batch"
)

// A callLimit limits concurrent calls, and lets urgent ones bypass a backlog of others. A release is
// urgent: its caller gives up after one call's time, while an acquire is retried as long as the store
// is busy. The zero value is no limit.
type callLimit struct {
	slots    batch.Semaphore
	ordinary batch.Semaphore // limits the calls that are not urgent and have or wait for a slot
}

func newCallLimit(n int) callLimit {
	return callLimit{slots: make(batch.Semaphore, n), ordinary: make(batch.Semaphore, n)}
}

func (l callLimit) acquire(ctx context.Context, urgent bool) error {
	if urgent {
		return l.slots.Acquire(ctx)
	}
	if err := l.ordinary.Acquire(ctx); err != nil {
		return err
	}
	err := l.slots.Acquire(ctx)
	if err != nil {
		l.ordinary.Release()
	}
	return err
}

func (l callLimit) release(urgent bool) {
	l.slots.Release()
	if !urgent {
		l.ordinary.Release()
	}
}
