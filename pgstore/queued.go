package pgstore

import (
	"hash/maphash"
	"sync/atomic"
)

// A queuedClaim is what a Store remembers of a claim that a join has queued.
type queuedClaim struct {
	name, id string
	joined   result // the response to the join

	isExclusive  bool
	eventsBefore uint64 // Store.events before the join

	wasGranted atomic.Bool // Wait has returned a grant
}

// isCurrent reports whether the Store has learned of no change since it sent the claim's join. The
// response to the join is then as good as a poll. c may be nil.
func (c *queuedClaim) isCurrent(events uint64) bool {
	const joinItself = 1
	return c != nil && events == c.eventsBefore+joinItself
}

// queuedClaims has the claims that a Store has queued recently. A claim can replace another, whose
// calls then need more statements.
type queuedClaims [queuedSlots]atomic.Pointer[queuedClaim]

const queuedSlots = 1024

var queuedSeed = maphash.MakeSeed()

func (q *queuedClaims) slot(id string) *atomic.Pointer[queuedClaim] {
	return &q[maphash.String(queuedSeed, id)%queuedSlots]
}

func (q *queuedClaims) add(c *queuedClaim) { q.slot(c.id).Store(c) }

// find returns the claim with the given ID, or nil.
func (q *queuedClaims) find(id string) *queuedClaim {
	if c := q.slot(id).Load(); c != nil && c.id == id {
		return c
	}
	return nil
}

// waitingAt returns the claim if the response to its join had the given revision, and otherwise nil.
func (q *queuedClaims) waitingAt(name, id string, rev uint64) *queuedClaim {
	if c := q.find(id); c != nil && c.name == name && c.joined.Rev == rev {
		return c
	}
	return nil
}
