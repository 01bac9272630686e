package pgstore

import (
	"context"
	"errors"

	"github.com/redlatch/redlatch/lease"
)

// Admission cannot see the joins that queue for the row lock. In a crowd, that queue grows until short
// waits end in it, and the lock is idle. An update for short waits therefore avoids queuing behind
// another one. It starts again with conditional writes, so that admission can refuse its joins. See
// decisions/0048.

const (
	// readsPerShortWait is the number of reads below which a wait cannot afford to queue behind a crowd.
	readsPerShortWait = 40

	// maxRestarts is how often an update starts again before it queues like any other. The limit keeps a
	// row that stays locked from causing a busy loop.
	maxRestarts = 2
)

var errShortWaitIsQueued = errors.New("another short wait is queued for the row")

// hasShortWait reports whether c's requester will give up soon. It must follow a read of the row, because
// Patience measures that read.
func hasShortWait(c *lease.Claim) bool {
	if c.Patience == nil {
		return false
	}
	left, readTime := c.Patience()
	return left < readsPerShortWait*readTime
}

// mayRestart reports whether the update starts again if another short wait is queued for the row.
func (u *rowUpdate) mayRestart() bool {
	if u.restarts == maxRestarts || u.table.lockForShortWaits == "" || u.draft.record == nil {
		return false
	}
	hasOnlyShortWaits := u.draft.shortWaits == len(u.ops)
	return hasOnlyShortWaits && !u.draft.holds()
}

// lockUnlessQueued is a rowReader that locks the row unless another short wait is queued for it.
func (t target) lockUnlessQueued(ctx context.Context, q querier) (row, error) {
	shortWaitsPlace := t.rowQueue() ^ 1 // differs from both keys of lockArgs
	args := append(t.lockArgs(false), shortWaitsPlace)
	locked, err := readWith(t.table.lockForShortWaits, args...)(ctx, q)
	if errors.Is(err, errNoRow) {
		err = errShortWaitIsQueued
	}
	return locked, err
}
