package redlatch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// sharedClaim represents the waiters of a localQueue in the store. It belongs to the queue, so a
// waiter that gives up does not cost the others their place.
type sharedClaim struct {
	attempt *attempt
	cancel  context.CancelCauseFunc
	done    chan struct{} // closed once the claim is granted or withdrawn

	progress // guarded by localQueues.mu
}

// errWithdrawn cancels a shared claim without failing the waiters. If there are any, a new claim
// replaces it.
var errWithdrawn = errors.New("the shared claim is no longer needed")

// newClaim creates the queue's claim, which the store places by the first waiter's arrival time.
func (q *localQueue) newClaim() *sharedClaim {
	r := q.front().request
	ctx, cancel := context.WithCancelCause(r.l.ctx)
	r.caller, r.o.MaxWait, r.o.MaxHold = ctx, 0, 0 // each waiter has its own
	a := &attempt{request: r, claim: r.newClaim(), ask: lease.Ask{Terms: r.terms()}, queue: q, shared: true}
	a.claim.Room = lease.RoomLimit
	q.claim = &sharedClaim{attempt: a, cancel: cancel, done: make(chan struct{})}
	return q.claim
}

// run sends one claim after another for as long as the queue has waiters.
func (q *localQueue) run(c *sharedClaim) {
	for c != nil {
		a := c.attempt
		st, err := a.next(a.caller)
		st, err = a.await(a.caller, st, err)
		if err == nil && !q.startTurn(a.claim.ID, st) {
			a.l.retrier.withdraw(a.caller, a.name, a.claim.ID, elapsed.Now().Add(a.o.TTL+lease.Drift(a.o.TTL)))
		}
		c = q.finish(c, err)
	}
}

// finish retires c, passes its error to all waiters, and returns the next claim if one is needed.
func (q *localQueue) finish(c *sharedClaim, err error) *sharedClaim {
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	if err != nil && !errors.Is(context.Cause(c.attempt.caller), errWithdrawn) {
		for q.waiters.Len() > 0 {
			q.serve(result{err: err})
		}
	}
	c.cancel(nil)
	close(c.done)
	if q.waiters.Len() > 0 {
		return q.newClaim()
	}
	q.claim = nil
	q.deleteIfUnused()
	return nil
}

// update records the result of the latest call of a, which is a shared or a direct claim.
func (q *localQueue) update(a *attempt) {
	if q == nil {
		return
	}
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	q.markContended()
	if a.failure == nil {
		q.last, q.seenBusy = a.ask.Last, elapsed.Now()
	}
	if a.shared {
		q.claim.progress = a.progress()
	}
}

// pollNow makes the shared claim query the store, unless the result is already known.
func (q *localQueue) pollNow() {
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	if c := q.claim; c != nil && !q.heldLocally() && elapsed.Now().Sub(c.last.Asked) > minCallTimeout/2 {
		c.attempt.pollNow()
	}
}

// withdrawIfUnneeded withdraws a claim that has no waiters. It returns a channel that is closed
// when that is done, or nil.
func (q *localQueue) withdrawIfUnneeded() <-chan struct{} {
	if q.contention == nil || q.claim == nil || q.waiters.Len() > 0 {
		return nil
	}
	q.claim.cancel(errWithdrawn)
	return q.claim.done
}

// withdrawLater keeps the claim for a moment after the last waiter was served, because another
// usually arrives soon.
func (q *localQueue) withdrawLater() {
	if q.linger != nil {
		q.linger.Reset(turnTime)
		return
	}
	q.linger = time.AfterFunc(turnTime, func() {
		q.queues.mu.Lock()
		defer q.queues.mu.Unlock()
		q.withdrawIfUnneeded()
	})
}

// releasing is called before h is released in the store. If h is the queue's last user, a lingering
// claim is withdrawn, as by withdrawIfUnneeded.
func (q *localQueue) releasing(h *hold) <-chan struct{} {
	if q == nil {
		return nil
	}
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	if root := cmp.Or(q.parent, q); root.contention != nil || root.users+root.children > 1 {
		q.recordRelease(h, elapsed.Now())
	}
	if q.users > 1 {
		return nil
	}
	return q.withdrawIfUnneeded() // mutant: line-last-out
}
