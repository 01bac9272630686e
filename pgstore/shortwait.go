package pgstore

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Admission cannot see the joins that queue for the row lock. In a crowd, that queue grows until short
// waits end in it, and the lock is idle. Only one update for short waits may therefore queue for a row.
// The others start again with conditional writes, so that admission can refuse them. See decisions/0048.

const (
	// shortWait is the time below which a join cannot afford to queue for the row behind a crowd.
	shortWait = 500 * time.Millisecond

	// restartPauseDivisor limits the pause before an update starts again to a part of its time so far.
	// The pauses keep a row that stays locked from causing a busy loop.
	restartPauseDivisor = 4
)

var errShortWaitIsQueued = errors.New("another short wait is queued for the row")

// hasShortWait reports whether c's requester will give up soon. It must follow a read of the row, because
// Patience measures that read.
func hasShortWait(c *lease.Claim) bool {
	if c.Patience == nil {
		return false
	}
	left, _ := c.Patience()
	return left < shortWait
}

// hasOnlyShortWaits reports whether every operation is a join whose requester will give up soon.
func (d draft) hasOnlyShortWaits() bool {
	return d.record != nil && d.shortWaits == len(d.results) && !d.holds()
}

// lockForShortWaits is a rowReader that locks the row unless another short wait is queued for it.
func (t target) lockForShortWaits(ctx context.Context, q querier) (row, error) {
	shortWaitsPlace := t.rowQueue() ^ 1
	args := append(t.lockArgs(false), shortWaitsPlace)
	locked, err := readWith(t.table.lockForShortWaits, args...)(ctx, q)
	if errors.Is(err, errNoRow) {
		err = errShortWaitIsQueued
	}
	return locked, err
}

// restartShortWaits repeats update for as long as it fails with errShortWaitIsQueued. update must fail
// once ctx has ended.
func restartShortWaits(ctx context.Context, update func() error) error {
	start := elapsed.Now()
	for {
		err := update()
		if !errors.Is(err, errShortWaitIsQueued) {
			return err
		}
		elapsed.Pause(ctx, elapsed.Now().Sub(start)/restartPauseDivisor)
	}
}
