package engine

import (
	"context"
	"slices"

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

// A priority says which other updates an update may have to wait for.
type priority uint8

const (
	ordinary priority = iota
	leaving           // urgent in the callLimit
	renewing          // bypasses the callLimit
)

func (u *update) priority() priority {
	switch {
	case slices.ContainsFunc(u.reqs, func(req *request) bool { return req.renews }):
		return renewing
	case slices.ContainsFunc(u.reqs, func(req *request) bool { return req.leaves }):
		return leaving
	}
	return ordinary
}

// renewalLimit returns the first renewalLimit of the requests, or nil.
func (u *update) renewalLimit() batch.Semaphore {
	for _, req := range u.reqs {
		if req.renewalLimit != nil {
			return req.renewalLimit
		}
	}
	return nil
}
