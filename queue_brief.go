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

// requestRechecks makes the shared claims query the store before w gives up, unless the result is already
// known. If others have just given up and more follow, only a queue that has stalled is rechecked.
func (w *waiter) requestRechecks() {
	q := w.queue
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	if q.heldLocally() {
		return
	}
	now := elapsed.Now()
	inCrowd := now.Sub(q.gaveUp) < crowdRecheckInterval && w.element != q.waiters.Back()
	stalled := now.Sub(q.seenBusy) > crowdRecheckInterval
	if inCrowd && !stalled {
		return
	}
	for _, c := range q.claims {
		if now.Sub(c.last.Asked) > minRecheckInterval {
			c.recheckRequested = cmp.Or(c.recheckRequested, now)
			c.attempt.requestRecheck()
		}
	}
}

// knownBusy reports whether a wait that began at start was spent behind other holders, as opposed
// to waiting for an unresponsive store.
func (q *localQueue) knownBusy(start lease.Instant) bool {
	if q.heldLocally() {
		return true
	}
	c := q.claims[0]
	if hasResponse := c.last.State != lease.Gone; hasResponse && !c.recheckHangs(start) {
		return true
	}
	// Each turn sends a new claim, so a wait on a healthy store can end while that claim is in flight.
	seenDuringWait := q.seenBusy >= start
	return seenDuringWait && elapsed.Now().Sub(q.seenBusy) < maxSilence
}

// recheckHangs reports whether an earlier waiter's recheck was overdue when a wait began at start. A
// shared claim can outlive many waits, and its latest response is then outdated.
func (c *sharedClaim) recheckHangs(start lease.Instant) bool {
	return c.recheckRequested != 0 && start.Sub(c.recheckRequested) > maxRecheckTime
}
