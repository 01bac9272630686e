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

	// writesPerSweep divides the cleanup of a busy Store into short sweeps. One sweep per sweepDelay
	// would slow its calls for most of a minute.
	writesPerSweep = 100_000
)

// scheduleSweep is called after each write, so an idle Store makes no calls. writes is their number.
func (s *Store) scheduleSweep(writes int64) {
	// Other Backends get no additional sweeps, because theirs may read every record.
	if s.groups != nil && writes%writesPerSweep == 0 {
		s.tasks.Go(func() { s.sweep(s.tasks.Context(), sweepDelay) })
	}
	scheduled := s.sweepDue.Swap(true)
	if scheduled {
		return
	}
	s.tasks.Go(func() {
		slept := elapsed.Pause(s.tasks.Context(), sweepDelay)
		if slept {
			s.sweepIfDue(s.tasks.Context(), sweepDelay)
		}
	})
}

func (s *Store) sweepIfDue(ctx context.Context, timeout time.Duration) {
	if s.sweepDue.Swap(false) {
		s.sweep(ctx, timeout)
	}
}

// sweep does nothing while another sweep is running.
func (s *Store) sweep(ctx context.Context, timeout time.Duration) {
	if s.sweeping.Swap(true) {
		return
	}
	defer s.sweeping.Store(false)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = s.backend.Sweep(ctx) // the next sweep, by any client, deletes the rest
}
