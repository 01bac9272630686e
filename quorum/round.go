package quorum

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// maxFenceLead limits how far a proposed fence may be ahead of the servers' clocks. Otherwise, one
// client with a fast clock would make all later first proposals too low.
const maxFenceLead = time.Minute

var errBusy = errors.New("an earlier request for this claim is still in flight")

// round requests the lock from all members concurrently, and ends when the vote is decided. Later
// responses are handled in the background. A failed round rolls back its grants.
type round struct {
	s      *Store
	k      *claim
	c      lease.Claim // as sent to the members
	sentAt lease.Instant
	done   chan struct{} // closed when the round ends
	calls  sync.WaitGroup

	mu        sync.Mutex
	vote      *vote.Acquire
	responses []lease.Standing
	errs      []error
	ended     bool
	won       bool
	fence     uint64 // fixed when the round is won, because late responses can change vote.Fence
	fatal     error
}

// runRound runs one round for the claim. The caller holds k.turn. A timeout is not an outage if a
// majority has responded, as it has before a retry.
func (s *Store) runRound(ctx context.Context, k *claim, c lease.Claim, isRetry bool) (*round, error) {
	c.Hint = !c.NoWait
	c.NoWait, c.Vote, c.Longest, c.OnSeal, c.MaxWaiters, c.Room, c.Age = true, true, s.o.LongestTTL, lease.SealFail, 0, 0, 0
	r := &round{
		s: s, k: k, sentAt: elapsed.Now(), done: make(chan struct{}),
		responses: make([]lease.Standing, len(s.members)), errs: make([]error, len(s.members)),
	}
	targets := s.targets(r.sentAt)
	s.mu.Lock()
	c.Fence = s.propose(k, c.Fence)
	for i := range s.members {
		if !targets[i] {
			r.errs[i] = s.members[i].skipError(r.sentAt)
		}
	}
	s.mu.Unlock()
	r.c, r.vote = c, vote.NewAcquire(len(s.members), c.Fence)
	r.mu.Lock()
	for i := range s.members {
		if !targets[i] {
			r.vote.Failed(i)
		}
	}
	for i := range s.members {
		if targets[i] {
			r.calls.Add(1)
			s.work.Go(func() { defer r.calls.Done(); r.join(i) })
		}
	}
	r.step()
	r.mu.Unlock()
	select {
	case <-r.done:
		return r, nil
	case <-ctx.Done():
		wasSplit := r.abandon()
		if isRetry {
			return nil, splitError(ctx)
		}
		return nil, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err(), Unrecognized: wasSplit}
	}
}

// propose returns a fence that exceeds all known ones and is at least the current time. The clock
// only makes a second round unlikely; safety does not depend on it.
func (s *Store) propose(k *claim, wanted uint64) uint64 {
	return min(max(k.known+1, wanted, uint64(s.wallClock())), lease.MaxTicket)
}

func (s *Store) wallClock() int64 {
	now := time.Now().UnixMicro()
	if s.clock.valid {
		now = min(now, s.clock.now()+maxFenceLead.Microseconds())
	}
	return now
}

func (r *round) join(i int) {
	var st lease.Standing
	m := r.s.members[i]
	err := errBusy
	reserved := r.s.reserve(r.k, i)
	if reserved && r.hasEnded() {
		// The round ended while this goroutine waited. A later round may have acquired the lock on
		// this member under the same ID, and rolling back this request would release it.
		r.s.unreserve(r.k, i)
		return
	}
	if reserved {
		err = m.call(r.s.ctx, func(ctx context.Context) (err error) {
			st, err = m.Store.Join(ctx, r.k.name, r.c)
			return err
		})
	}
	if err == nil {
		st.Node.Uptime = m.age(st.Node)
	}
	var durableErr error
	if err == nil && st.State == lease.Held && !r.s.counts(st.Node) && !r.hasEnded() {
		st.Node.Durable, durableErr = m.durable(st.Node.ID)
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	r.responses[i], r.errs[i] = st, err
	if !reserved {
		r.vote.Failed(i)
		r.step()
		return
	}
	r.addToVote(i)
	if durableErr != nil {
		r.errs[i] = durableErr
	}
	if r.ended {
		r.resolveGrant(i)
		return
	}
	r.step()
}

// identityGrace is how long checkDistinct waits in addition to the duration of the round.
const identityGrace = 50 * time.Millisecond

// checkDistinct waits for the remaining members after the Store's first successful round, in case
// one is an alias of a server that voted. A duplicate is then rejected regardless of the order of
// the responses. An unresponsive server causes this delay only once.
func (r *round) checkDistinct(ctx context.Context) error {
	r.s.mu.Lock()
	checkedDistinct := r.s.checkedDistinct
	r.s.checkedDistinct = true
	r.s.mu.Unlock()
	if checkedDistinct {
		return nil
	}
	all := make(chan struct{})
	r.s.work.Go(func() { r.calls.Wait(); close(all) })
	timeout := time.NewTimer(elapsed.Now().Sub(r.sentAt) + identityGrace)
	defer timeout.Stop()
	select {
	case <-all:
	case <-timeout.C:
	case <-ctx.Done():
	}
	return r.s.duplicates()
}

// duplicates returns an error if two members are known to be the same server.
func (s *Store) duplicates() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i, id := range s.ids {
		if j := slices.Index(s.ids[:i], id); id != "" && j >= 0 {
			return sameServer(s.members[j].Name, s.members[i].Name)
		}
	}
	return nil
}

// hasEnded reports whether the round needs no more grants. A successful round accepts them for as
// long as its hold lasts.
func (r *round) hasEnded() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.s.mu.Lock()
	defer r.s.mu.Unlock()

	return r.ended && !(r.won && r.k.held && r.k.fence == r.fence)
}

// reserve waits until the claim has no request in flight on member i, then marks it busy. It
// reports false on timeout.
func (s *Store) reserve(k *claim, i int) bool {
	timeout := time.NewTimer(s.o.NodeTimeout)
	defer timeout.Stop()
	for {
		s.mu.Lock()
		busy := k.states[i].busy
		if busy == nil {
			k.states[i].busy = make(chan struct{})
			s.mu.Unlock()
			return true
		}
		s.mu.Unlock()
		select {
		case <-busy:
		case <-timeout.C:
			return false
		case <-s.ctx.Done():
			return false
		}
	}
}

// unreserve undoes reserve without changing the rest of the state.
func (s *Store) unreserve(k *claim, i int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	close(k.states[i].busy)
	k.states[i].busy = nil
	s.pruneStates(k)
}

// addToVote adds member i's response to the vote.
func (r *round) addToVote(i int) {
	st, err := r.responses[i], r.errs[i]
	if err != nil {
		r.s.free(r.k, i, 0)
		r.vote.Failed(i)
		return
	}
	counts := r.s.counts(st.Node)
	if st.State == lease.Held && !counts { // a rejection counts even from a recently started server
		r.errs[i] = &recentlyStarted{wait: r.s.o.LongestTTL - st.Node.Uptime}
	}
	if duplicate := r.s.learn(r.k, i, st); duplicate >= 0 && !r.ended {
		r.fatal = sameServer(r.s.members[min(i, duplicate)].Name, r.s.members[max(i, duplicate)].Name)
	}
	if st.State != lease.Held { // a member that granted the lock stays busy until the round ends
		r.s.free(r.k, i, 0)
	}
	r.vote.Answered(i, st, counts)
}

// counts reports whether a server may vote, meaning that it cannot have lost an unexpired lock.
func (s *Store) counts(n lease.Node) bool { return n.Durable || n.Uptime >= s.o.LongestTTL }

// learn records the fences, clock and server ID in member i's response. It returns the index of
// another member with the same ID, or -1.
func (s *Store) learn(k *claim, i int, st lease.Standing) (duplicate int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	duplicate = -1
	s.ids[i] = st.Node.ID
	for j, id := range s.ids {
		if j != i && id != "" && id == st.Node.ID {
			duplicate = j
		}
	}
	k.known = max(k.known, st.Ticket, st.Prev)
	if st.Holder != nil {
		k.known = max(k.known, st.Holder.Ticket)
	}
	if st.Node.Clock.IsZero() {
		return duplicate
	}
	now, servers := elapsed.Now(), st.Node.Clock.UnixMicro()
	if !s.clock.valid || servers > s.clock.now() || now.Sub(s.clock.at) > time.Minute {
		s.clock = serverClock{valid: true, at: now, time: servers}
	}
	return duplicate
}

// free records the ticket from a completed request to member i, and clears its busy state.
func (s *Store) free(k *claim, i int, ticket uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.freeLocked(k, i, ticket)
}

func (s *Store) freeLocked(k *claim, i int, ticket uint64) {
	close(k.states[i].busy)
	k.states[i] = memberState{ticket: ticket}
	s.pruneStates(k)
}

// step advances the round after each response. The caller holds r.mu.
func (r *round) step() {
	if r.ended {
		return
	}
	if servers, fence := r.vote.Raise(); len(servers) > 0 && r.fatal == nil {
		for _, i := range servers {
			r.s.work.Go(func() { r.raise(i, r.responses[i].Ticket, fence) })
		}
	}
	switch state := r.vote.State(); {
	case r.fatal != nil, state == vote.Lost && !r.mayFindHolder():
		r.fail()
	case state == vote.Won:
		r.win()
	case state == vote.Lost, r.isSplit():
		time.AfterFunc(splitGrace, r.endIfSplit)
	}
}

// mayFindHolder reports whether the pending responses can still show whether another claim has a
// majority. The caller holds r.mu.
func (r *round) mayFindHolder() bool {
	if r.vote.Pending() == 0 || r.vote.Left() {
		return false
	}
	blocked := r.findBlocker(new(lease.Standing))
	return blocked < vote.Majority(len(r.s.members)) && r.mayBeMajority(blocked)
}

// mayBeMajority reports whether a claim on that many members has a majority if the members that have
// not voted have it too. The caller holds r.mu.
func (r *round) mayBeMajority(members int) bool {
	n := len(r.s.members)
	yes, no := r.vote.Answers()
	unknown := n - yes - no
	return members+unknown >= vote.Majority(n)
}

// isSplit reports whether a majority has responded, but too few have granted the lock. The caller holds
// r.mu.
func (r *round) isSplit() bool {
	yes, no := r.vote.Answers()
	majority := vote.Majority(len(r.s.members))
	return yes < majority && yes+no >= majority
}

func (r *round) endIfSplit() {
	r.mu.Lock()
	defer r.mu.Unlock()

	lacksMajority := r.isSplit() || r.vote.State() == vote.Lost
	if !r.ended && lacksMajority {
		r.fail()
	}
}

// raise performs the second round on one member.
func (r *round) raise(i int, ticket, fence uint64) {
	m, held := r.s.members[i], false
	ref := driver.Ref{
		Name: r.k.name, Token: lease.Token{ID: r.k.id, Ticket: ticket, Owner: r.c.Owner}, TTL: r.c.TTL, Fence: fence,
	}
	err := m.call(r.s.ctx, func(ctx context.Context) error {
		o := m.Store.Renew(ctx, []driver.Ref{ref})[0]
		held = o.Err == nil && o.State == lease.Held
		return o.Err
	})
	r.mu.Lock()
	defer r.mu.Unlock()

	if err != nil {
		r.errs[i] = err
		r.vote.Failed(i)
	} else {
		r.vote.Raised(i, fence, held)
	}
	r.step()
}

// abandon fails an undecided round when its caller stops waiting.
func (r *round) abandon() (wasSplit bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.ended {
		r.fail()
	}
	return r.isSplit()
}

// win ends the round with the lock. The caller holds r.mu.
func (r *round) win() {
	r.ended = true
	r.won = true
	r.fence = r.vote.Fence()
	r.keep()
	r.finish()
}

// fail ends the round without the lock. The caller holds r.mu.
func (r *round) fail() {
	r.ended = true
	r.finish()
}

// finish resolves the grants of a round that has ended, and wakes runRound.
func (r *round) finish() {
	for i := range r.responses {
		r.resolveGrant(i)
	}
	close(r.done)
}

// keep makes the claim a holder.
func (r *round) keep() {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()

	k := r.k
	if k.gone {
		return // Leave was called during the round
	}
	k.held, k.fence, k.until = true, r.fence, r.sentAt.Add(r.c.TTL)
	r.s.stats.Acquired++
	if r.vote.SecondRound() && k.fence != r.c.Fence {
		r.s.stats.SecondRounds++
	}
}

// resolveGrant adds member i's grant to the hold or rolls it back, after the round has ended.
func (r *round) resolveGrant(i int) {
	if r.responses[i].State != lease.Held {
		return
	}
	ticket := r.responses[i].Ticket
	r.s.mu.Lock()
	defer r.s.mu.Unlock()

	if stillWanted := r.won && !r.k.gone; stillWanted {
		r.s.freeLocked(r.k, i, ticket)
		return
	}
	l, m := r.s.rollback(r.k, i, ticket, r.c.TTL), r.s.members[i]
	r.s.work.Go(func() {
		if _, err := r.s.leaveAt(m, l); err != nil {
			m.undo(l)
			return
		}
		l.done()
	})
}

// standing returns the outcome of the round (Held, Left, Busy or Gone), or an error if there is no
// quorum. The split is not nil if the state is Busy, but the blocker is not known to have a majority.
// Gone means that the lock was free, but the leases expired before the fence was settled.
func (r *round) standing() (lease.Standing, *split, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.s.mu.Lock()
	defer r.s.mu.Unlock()

	switch {
	case r.fatal != nil:
		return lease.Standing{}, nil, r.fatal
	case r.won && !r.k.held:
		return lease.Standing{State: lease.Left, Asked: r.sentAt}, nil, nil // released during the round
	case r.won:
		st := lease.Standing{State: lease.Held, Ticket: r.fence, Prev: r.vote.Prev(), Asked: earliest(r.sentAt, r.responses), Lease: shortest(r.responses)}
		return st, nil, nil
	case r.vote.Left():
		return lease.Standing{State: lease.Left, Asked: r.sentAt}, nil, nil
	}
	n := len(r.s.members)
	yes, no := r.vote.Answers()
	tooFewResponses := yes+no < vote.Majority(n)
	majorityIsPossible := no <= n-vote.Majority(n)
	if no == 0 || (tooFewResponses && majorityIsPossible) {
		return lease.Standing{}, nil, r.s.noQuorum(r.errs)
	}
	st := lease.Standing{State: lease.Busy, Asked: r.sentAt}
	blocked := r.findBlocker(&st)
	switch {
	case blocked == 0:
		return lease.Standing{State: lease.Gone, Asked: r.sentAt}, nil, nil
	case blocked >= vote.Majority(n):
		return st, nil, nil
	}
	found := &split{mayBeHeld: r.mayBeMajority(blocked)}
	found.blocker, found.ticket = blockerKey(st.Holder)
	return st, found, nil
}

// earliest returns the start of the quorum's lease: the send time, unless a member that granted the
// lock dates its own lease earlier.
func earliest(sent lease.Instant, responses []lease.Standing) lease.Instant {
	for _, st := range responses {
		if st.State == lease.Held && st.Asked != 0 {
			sent = min(sent, st.Asked)
		}
	}
	return sent
}

// shortest returns the shortest lease among the grants.
func shortest(responses []lease.Standing) time.Duration {
	least := time.Duration(math.MaxInt64)
	for _, a := range responses {
		if a.State == lease.Held {
			least = min(least, a.Lease)
		}
	}
	return least
}

// findBlocker sets st to the holder or seal that blocks the most members. It returns how many
// members that is.
//
// The lowest ticket wins a tie. A competing claim gets a new ticket in each round, and would otherwise
// keep a holder that is visible on as few members from being confirmed.
func (r *round) findBlocker(st *lease.Standing) (most int) {
	at := make(map[string][]uint64) // tickets, by holder
	var blockerTicket uint64
	for i, a := range r.responses {
		if a.State != lease.Busy || r.errs[i] != nil {
			continue
		}
		if a.Seal.Closed() && a.Seal.For > st.Seal.For {
			st.Seal = a.Seal
		}
		key, ticket := blockerKey(a.Holder)
		at[key] = append(at[key], ticket)
		winsTie := len(at[key]) == most && ticket < blockerTicket
		if len(at[key]) > most || winsTie {
			most = len(at[key])
			blockerTicket = ticket
			st.Holder, st.Left = a.Holder, a.Left
		}
		st.Ahead = max(st.Ahead, a.Ahead)
	}
	if st.Holder != nil {
		holder := *st.Holder
		key, _ := blockerKey(&holder)
		holder.Ticket, _ = mostFrequent(at[key])
		st.Holder = &holder
		st.Seal = lease.Seal{} // a seal on other members must not end a wait for this holder
	}
	return most
}

// blockerKey identifies a holder on all members, and returns its ticket. A nil holder is a seal.
func blockerKey(h *lease.Holder) (key string, ticket uint64) {
	if h == nil {
		return "sealed", 0
	}
	return h.ID + "\n" + h.Foreign, h.Ticket
}
