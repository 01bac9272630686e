package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// sealTimeout limits how long the report of a break waits for the store to confirm its seal.
const sealTimeout = time.Second

// A protectedLossError reports a lost lock that nobody else can get yet.
type protectedLossError struct {
	error

	timeToStop time.Duration // counted from when the request was received
}

func (e *protectedLossError) Unwrap() error { return e.error }

// statusWithStopTime is like status, but the error for a loss also says how long the client's work
// may continue. It can call the store.
func (h *hold) statusWithStopTime(ctx context.Context, c call) (response, error) {
	status, err := h.status(c)
	lost, ok := errors.AsType[*redlatch.LostError](err)
	if !ok {
		return status, err
	}
	// A lagging clock makes a request seem to have been received before it was sent.
	if until := h.protectedUntil(ctx, lost); until > elapsed.Now() {
		err = &protectedLossError{error: err, timeToStop: max(until.Sub(c.received)-elapsed.Tick, 0)}
	}
	return status, err
}

// protectedUntil returns a time before which nobody else can get the lost lock. It is at most the
// margin after the loss, so that MaxHold and a break also stop the holder of a long lease.
func (h *hold) protectedUntil(ctx context.Context, lost *redlatch.LostError) lease.Instant {
	now := elapsed.Now() // read first, so that a pause here can only shorten the result
	until := lost.Loss.At.Add(h.options.StopMargin)
	for _, held := range append(h.multi.others(), h.held.Load()) {
		until = min(until, now.Add(time.Until(held.Until())))
	}
	switch lost.Loss.Why {
	case lease.Expired, lease.Unreachable, lease.HeldTooLong:
		return until
	case lease.Broken:
		return min(until, now.Add(h.sealedFor(ctx, lost)))
	default:
		return now
	}
}

// sealedFor asks the store how long a break still blocks the lock. A break with Now leaves no seal.
func (h *hold) sealedFor(ctx context.Context, lost *redlatch.LostError) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	// A scheduled run also holds the lock of its job's name, whose loss it reports as its window's.
	for _, name := range slices.Compact([]string{lost.Name, h.name}) {
		queue, err := h.session.Locks.Inspect(ctx, name)
		if err != nil {
			return 0
		}
		if seal := queue.Seal(); seal.Closed() && seal.By == lost.Loss.By {
			return seal.For
		}
	}
	return 0
}
