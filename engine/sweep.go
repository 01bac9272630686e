package engine

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const (
	// retention is how long an unused record is kept. It covers the record's tombstones, and
	// outlasts any late creation of the same record.
	retention = max(lease.Tombstone, 2*MaxCreateDelay)

	sweepDelay        = retention + 10*time.Second
	finalSweepTimeout = 500 * time.Millisecond
)

// scheduleSweep is called after each write, so an idle Store makes no calls.
func (s *Store) scheduleSweep() {
	scheduled := s.sweepDue.Swap(true)
	if scheduled {
		return
	}
	s.tasks.Go(func() {
		slept := elapsed.Pause(s.tasks.Context(), sweepDelay)
		if slept {
			s.sweep(s.tasks.Context(), sweepDelay)
		}
	})
}

func (s *Store) sweep(ctx context.Context, timeout time.Duration) {
	due := s.sweepDue.Swap(false)
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = s.backend.Sweep(ctx) // the next sweep, by any client, deletes the rest
}
