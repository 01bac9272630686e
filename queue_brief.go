package redlatch

import (
	"cmp"
	"context"
	"slices"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// briefState is the part of a localQueue that serves waiters which give up.
//
// A waiter makes no call of its own, so it can give up on a lock that is free: its shared claim may
// still be in flight, or may have missed a notification. A brief wait also ends before
// any call times out, so only earlier responses tell a busy lock from an outage. See decisions/0048.
type briefState struct {
	gaveUp  lease.Instant // when a waiter last gave up
	updated chan struct{} // if not nil, closed when the next call of a shared claim has ended
}

// awaitFirstResponse extends a wait that MaxWait has ended, to at most minCallTimeout. Until the store
// has responded to a shared claim, the lock may be free.
func (w *waiter) awaitFirstResponse() (result, error) {
	updated := w.queue.pendingResponse()
	if updated == nil {
		return result{}, errMaxWait
	}
	ctx, cancel := context.WithTimeoutCause(w.caller, minCallTimeout-w.waited(), errMaxWait)
	defer cancel()
	return w.await(ctx, updated)
}

// pendingResponse returns a channel that the next update of a shared claim closes, or nil if the
// store has already responded to one.
func (q *localQueue) pendingResponse() <-chan struct{} {
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	if slices.ContainsFunc(q.claims, func(c *sharedClaim) bool { return !c.ending && c.last.State != lease.Gone }) {
		return nil
	}
	if q.updated == nil {
		q.updated = make(chan struct{})
	}
	return q.updated
}

// poll makes the shared claims query the store before w gives up, unless the result is already
// known. If others have just given up and more follow, it polls only for a queue that has stalled.
func (w *waiter) poll() {
	q := w.queue
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	inCrowd := elapsed.Now().Sub(q.gaveUp) < crowdPollInterval && w.element != q.waiters.Back()
	stalled := elapsed.Now().Sub(q.seenBusy) > crowdPollInterval
	if q.heldLocally() || (inCrowd && !stalled) {
		return
	}
	for _, c := range q.claims {
		if elapsed.Now().Sub(c.last.Asked) > minPollInterval {
			c.polled = cmp.Or(c.polled, elapsed.Now())
			c.attempt.pollNow()
		}
	}
}
