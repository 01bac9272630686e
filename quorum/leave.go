package quorum

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// Leave implements [driver.Store]. It removes the claim from all members, including those not known
// to have granted it. It returns once a majority has done so, because the rest cannot block the
// lock; they are handled in the background. A release with a seal succeeds only when a majority has
// stored the seal.
func (s *Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return s.backlog.Update(ctx, func() (lease.Standing, error) { return s.leave(ctx, name, id, ticket, seal) })
}

func (s *Store) leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	sentAt := elapsed.Now()
	if err := s.enter(ctx); err != nil {
		return lease.Standing{}, err
	}
	defer s.work.Done()
	if s.outdated(name, id, ticket) {
		return lease.Standing{State: lease.Gone, Asked: sentAt}, nil
	}
	states, state, fence, done := s.beginLeave(name, id, ticket, seal)
	if states != nil && state != lease.Held {
		seal = lease.Seal{} // otherwise, servers that granted a round in flight would store the seal
	}
	l := &release{
		s: s, name: name, sentAt: sentAt, fence: max(ticket, fence), poll: vote.NewPoll(len(s.members)), errs: make([]error, len(s.members)), once: true,
		seal: seal, needsSeal: seal.Closed() && seal.By == "",
	}
	type response struct {
		i   int
		st  lease.Standing
		err error
	}
	responses := make(chan response, len(s.members))
	targets := s.targets(sentAt)
	until := sentAt.Add(max(s.o.LongestTTL, lease.Tombstone))
	for i, m := range s.members {
		job := pendingRelease{name: name, id: id, ticket: ticketAt(states, i, ticket), seal: seal, sentAt: sentAt, until: until, done: done(i)}
		if !targets[i] {
			m.undo(job)
			responses <- response{i: i, err: m.skipError(sentAt)}
			continue
		}
		s.work.Go(func() {
			st, err := s.leaveAt(m, job)
			if retryable(err) {
				m.undo(job)
			} else {
				job.finish()
			}
			responses <- response{i: i, st: st, err: err}
		})
	}
	for range s.members {
		select {
		case a := <-responses:
			decided := l.record(a.i, a.st, a.err)
			if decided {
				return l.done(state == lease.Waiting)
			}
		case <-ctx.Done():
			return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
		}
	}
	return l.done(state == lease.Waiting)
}

// outdated reports whether ticket belongs to an earlier hold of a claim that now has a higher
// fence. Only this Store can tell: a server that was raised to the fence issued a lower ticket,
// which the old one could match.
func (s *Store) outdated(name, id string, ticket uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	k := s.claims[claimKey{name, id}]
	return k != nil && k.held && ticket != 0 && ticket < k.fence
}

// beginLeave removes the claim locally and returns its member states (nil if unknown), state and
// fence. A nonzero ticket must match the hold's fence. done(i) returns the function to call when
// the release on member i finishes, or nil if none is needed.
func (s *Store) beginLeave(name, id string, ticket uint64, seal lease.Seal) (states []memberState, state lease.State, fence uint64, done func(i int) func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	noCallback := func(int) func() { return nil }
	k := s.claims[claimKey{name, id}]
	holdsTicket := k != nil && k.held && k.fence == ticket
	if k == nil || (ticket != 0 && !holdsTicket) {
		return nil, lease.Gone, 0, noCallback
	}
	switch {
	case k.held:
		state, fence = lease.Held, k.fence
		k.seal, k.sealedAt = seal, elapsed.Now()
	case k.queued:
		state = lease.Waiting
	}
	states = slices.Clone(k.states)
	for i := range k.states {
		if k.states[i].busy == nil {
			k.states[i] = memberState{busy: make(chan struct{})}
		}
	}
	s.removeClaim(k)
	return states, state, fence, func(i int) func() {
		if states[i].busy != nil {
			return nil // the round in flight cleans up this member
		}
		return func() { s.free(k, i, 0) }
	}
}

// rollback returns the release of a grant by member i that k no longer wants. It has the seal of the
// holder's own release, which it may overtake. s.mu must be held.
func (s *Store) rollback(k *claim, i int, ticket uint64, ttl time.Duration) pendingRelease {
	return pendingRelease{
		name: k.name, id: k.id, ticket: ticket, seal: k.seal, sentAt: k.sealedAt,
		until: elapsed.Now().Add(ttl + lease.Drift(ttl)), done: func() { s.free(k, i, 0) },
	}
}

// ticketAt returns the hold's ticket on member i, or 0 to remove the claim unconditionally.
func ticketAt(states []memberState, i int, fence uint64) uint64 {
	if fence != 0 && states != nil && states[i].ticket != 0 {
		return states[i].ticket
	}
	return fence
}

func (s *Store) leaveAt(m *member, l pendingRelease) (lease.Standing, error) {
	var st lease.Standing
	err := m.call(s.ctx, func(ctx context.Context) (err error) {
		st, err = m.Store.Leave(ctx, l.name, l.id, l.ticket, l.sealNow())
		return err
	})
	return st, err
}

// release collects the responses to a Leave.
type release struct {
	s      *Store
	name   string
	sentAt lease.Instant
	fence  uint64 // the hold's fence; if 0, the members' highest ticket is used
	poll   vote.Poll
	errs   []error
	held   lease.Standing // merged from the members that had the hold
	gone   lease.Standing // merged from the other members
	yes    int

	once     bool // every response has Once
	repeated bool // some response has Repeated

	seal      lease.Seal // the requested seal
	needsSeal bool       // a majority must store the seal
	closed    int        // members that have stored it
}

// record adds a response and reports whether the outcome is decided.
func (l *release) record(i int, st lease.Standing, err error) bool {
	l.errs[i] = err
	if err != nil {
		l.poll.Failed()
		return false
	}
	l.once = l.once && st.Once
	l.repeated = l.repeated || st.Repeated
	switch st.State {
	case lease.Held:
		l.poll.Yes()
		l.yes++
		l.closed++
		l.held.State, l.held.Asked = lease.Held, l.sentAt
		l.held.Ticket = max(l.held.Ticket, st.Ticket)
		l.held.Lease = max(l.held.Lease, st.Lease)
	default:
		l.poll.No()
		l.gone.Evicted = l.gone.Evicted || st.Evicted
		if st.Holder != nil && l.gone.Holder == nil {
			l.gone.Holder, l.gone.Left = st.Holder, st.Left
		}
		switch {
		case sameSeal(st.Seal, l.seal):
			l.closed++ // stored by an earlier attempt, or by another holder with a different duration
			l.seal.For = min(l.seal.For, st.Seal.For)
		case !l.gone.Seal.Closed():
			l.gone.Seal = st.Seal
		}
	}
	return l.poll.Answered() && l.poll.State() != vote.Open && !l.sealMissing()
}

// sealMissing reports whether a required seal is not known to be on a majority.
func (l *release) sealMissing() bool { return l.needsSeal && l.closed < vote.Majority(len(l.errs)) }

// maySeal reports whether the failed members could complete that majority.
func (l *release) maySeal() bool {
	failed := 0
	for _, err := range l.errs {
		if err != nil {
			failed++
		}
	}
	return l.closed+failed >= vote.Majority(len(l.errs))
}

// done returns the claim's standing before the release.
func (l *release) done(waited bool) (lease.Standing, error) {
	sealUnconfirmed := l.sealMissing() && l.maySeal()
	if !l.poll.Answered() || sealUnconfirmed {
		return lease.Standing{}, l.s.noQuorum(l.errs)
	}
	st := l.gone
	st.State, st.Asked = lease.Gone, l.sentAt
	st.Once, st.Repeated = l.once, l.repeated
	if l.needsSeal && !l.sealMissing() {
		st.Seal = l.seal
	}
	switch {
	case l.sealMissing():
	case l.yes > 0 && l.poll.State() != vote.Lost:
		st = l.held
		if l.fence != 0 {
			st.Ticket = l.fence
		}
		l.s.freed(l.name)
	case waited:
		st.State = lease.Waiting
	}
	return st, nil
}

// freed makes the first local waiter poll immediately.
func (s *Store) freed(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if l := s.queues[name]; l != nil {
		l.due = elapsed.Now()
		s.waiting.WakeFirst(name)
	}
}

// sameSeal reports whether the seals are equal except for their remaining time.
func sameSeal(a, b lease.Seal) bool {
	a.For, b.For = min(a.For, 1), min(b.For, 1)
	return a == b
}
