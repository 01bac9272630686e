package quorum

import (
	"slices"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

type claimKey struct{ name, id string }

// claim is a claim that this Store has joined and not left. The fields after turn are guarded by
// Store.mu.
type claim struct {
	name, id string
	turn     chan struct{} // a mutex that allows one round at a time

	states []memberState // by member
	known  uint64        // the highest fence seen for the name

	held  bool
	fence uint64
	until lease.Instant // when the current or last lease expires; 0 if never held
	gone  bool          // has left, or was never queued

	// seal is what the holder's release stores. Its duration counts from sealedAt.
	seal     lease.Seal
	sealedAt lease.Instant

	queued  bool        // in the local queue
	request lease.Claim // the request of the last Join, if queued
}

// memberState is the state of a claim on one member.
type memberState struct {
	// busy is non-nil while a join or a rollback is in flight, and is closed when that finishes. A
	// new round must wait for it, because the rollback could remove the new grant.
	busy   chan struct{}
	ticket uint64 // the ticket that the member granted; 0 if none or unknown
	missed bool   // a renewal found that the member does not have the lock
}

// localQueue lists this process's waiters for a name, in order of arrival.
type localQueue struct {
	waiting []*claim
	due     lease.Instant  // when the first waiter next polls
	last    lease.Standing // the latest response, shared by all waiters
	hints   map[int]bool   // the members that have reported the name free since the last poll
}

// claimFor returns the claim, and creates it if necessary.
func (s *Store) claimFor(name, id string) *claim {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := claimKey{name, id}
	k := s.claims[p]
	if k == nil {
		s.sweep()
		k = &claim{name: name, id: id, turn: make(chan struct{}, 1), states: s.pending[p]}
		delete(s.pending, p)
		if k.states == nil {
			k.states = make([]memberState, len(s.members))
		}
		s.claims[p] = k
	}
	return k
}

func (k *claim) anyBusy() bool {
	return slices.ContainsFunc(k.states, func(s memberState) bool { return s.busy != nil })
}

// pruneStates discards the member states of a removed claim once no request is in flight.
func (s *Store) pruneStates(k *claim) {
	p := claimKey{k.name, k.id}
	if states := s.pending[p]; states != nil && &states[0] == &k.states[0] && !k.anyBusy() {
		delete(s.pending, p)
	}
}

// sweep removes abandoned holds whose leases expired over a minute ago. It checks only a small
// random sample.
func (s *Store) sweep() {
	const sampleSize = 8
	now, budget := elapsed.Now(), sampleSize
	for _, k := range s.claims {
		if !k.queued && k.until != 0 && k.until.Add(time.Minute) < now {
			s.removeClaim(k)
		}
		budget--
		if budget == 0 {
			return
		}
	}
}

// removeClaim removes the claim and wakes its waiters. It keeps track of requests in flight: if the
// same ID joins again, a member treats it as the same claim, and a pending rollback would remove
// the new grant.
func (s *Store) removeClaim(k *claim) {
	p := claimKey{k.name, k.id}
	if s.claims[p] == k {
		delete(s.claims, p)
		if k.anyBusy() {
			s.pending[p] = k.states
		}
	}
	k.gone, k.held = true, false
	s.unqueue(k)
	s.waiting.Wake(k.id)
}

// queue appends the claim to the local queue.
func (s *Store) queue(k *claim) {
	l := s.queues[k.name]
	if l == nil {
		l = &localQueue{due: elapsed.Now().Add(elapsed.PollInterval())}
		s.queues[k.name] = l
	}
	k.queued = true
	l.waiting = append(l.waiting, k)
}

func (s *Store) unqueue(k *claim) {
	if !k.queued {
		return
	}
	k.queued = false
	l := s.queues[k.name]
	l.waiting = slices.DeleteFunc(l.waiting, func(o *claim) bool { return o == k })
	if len(l.waiting) == 0 {
		delete(s.queues, k.name)
	}
}

// standing returns the standing of a queued claim.
func (l *localQueue) standing(k *claim) lease.Standing {
	st := l.last
	st.Ahead = slices.Index(l.waiting, k)
	if st.Holder != nil {
		st.Ahead++
	}
	return st
}
