package pgstore

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// A queuedClaim is what a Store remembers of a claim's first join, if that may queue it.
type queuedClaim struct {
	name, id    string
	ttl         time.Duration
	isExclusive bool

	// The state of the Store before the join.
	events         uint64
	listenerStatus *error // a new pointer for each change

	joined     atomic.Pointer[result] // the response to the join, if the claim waits
	announced  announcement
	wasGranted atomic.Bool // Wait has returned a grant
}

// beginQueuing records a claim whose join is about to be sent. It returns nil if the claim cannot wait,
// or has joined before.
func (s *Store) beginQueuing(name string, c lease.Claim) *queuedClaim {
	if c.NoWait || s.queued.find(c.ID) != nil {
		return nil
	}
	queued := &queuedClaim{
		name: name, id: c.ID, ttl: c.TTL, isExclusive: c.Mode == lease.Exclusive,
		events: s.events.Load(), listenerStatus: s.listener.err.Load(),
	}
	s.queued.slot(c.ID).Store(queued)
	return queued
}

// isCurrent reports whether the Store has learned of no change since it sent the claim's join. The
// response to the join is then as good as a poll.
func (c *queuedClaim) isCurrent(events uint64) bool {
	const joinItself = 1
	return events == c.events+joinItself
}

// queuedClaims has the claims that a Store has queued recently. A claim can replace another, whose
// calls then need more statements.
type queuedClaims [queuedSlots]atomic.Pointer[queuedClaim]

const queuedSlots = 1024

var queuedSeed = maphash.MakeSeed()

func (q *queuedClaims) slot(id string) *atomic.Pointer[queuedClaim] {
	return &q[maphash.String(queuedSeed, id)%queuedSlots]
}

// find returns the claim with the given ID, or nil.
func (q *queuedClaims) find(id string) *queuedClaim {
	if c := q.slot(id).Load(); c != nil && c.id == id {
		return c
	}
	return nil
}

// waitingAt returns the claim if the response to its join had the given revision, and otherwise nil.
func (q *queuedClaims) waitingAt(name, id string, rev uint64) *queuedClaim {
	c := q.find(id)
	if c == nil || c.name != name {
		return nil
	}
	if joined := c.joined.Load(); joined != nil && joined.Rev == rev {
		return c
	}
	return nil
}
