package pgstore

import (
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// This file decides which writes may proceed while a transaction of Guard is open. The row lock
// does not reveal which holder owns the transaction, so any of them may.

// guardExtension is how long a holder is kept at a time while a guarded transaction is open.
const guardExtension = 250 * time.Millisecond

// keepHolders keeps all holders in the queue, even if they expire or release.
func (r *record) keepHolders() {
	r.guarded = true
	until := r.now().Add(guardExtension)
	for i := range r.queue.Claims {
		if e := &r.queue.Claims[i]; e.Held() && e.Expires.Before(until) {
			e.Expires = until
		}
	}
}

// conflictsWithGuard reports whether writing r could give away a guarded transaction's share of the
// lock, and so requires that none is open.
func (r *record) conflictsWithGuard() bool {
	added, removed := r.holderChanges()
	switch {
	case r.hiddenGrant:
		return true // another call in this update may report the grant
	case r.wasShared && r.heldAs(lease.Shared):
		return false // any remaining reader keeps writers out
	case removed:
		return added || !r.queue.Seal().Closed() // a seal defers the check to the next grant
	}
	return added && !r.wasAccounted
}

// accounted reports whether r is a semaphore in which every guarded transaction is known to belong
// to a listed holder, so that its free slots can be granted without a check.
func (r *record) accounted() bool {
	if !r.heldAs(lease.Permit) {
		return false
	}
	_, removed := r.holderChanges()
	stillAccounted := r.wasAccounted && !removed
	return stillAccounted || r.conflictsWithGuard()
}

func (r *record) heldAs(mode lease.Mode) bool {
	return slices.ContainsFunc(r.queue.Claims, func(e lease.Entry) bool { return e.Held() && e.Mode == mode })
}

// holderChanges compares the holders with those that were read.
func (r *record) holderChanges() (added, removed bool) {
	missing := 0
	for _, was := range r.was {
		if was.held {
			missing++
		}
	}
	for _, e := range r.queue.Claims {
		switch was := r.was[e.ID]; {
		case !e.Held():
		case was.held && was.ticket == e.Ticket:
			missing--
		default:
			added = true
		}
	}
	return added, missing > 0
}
