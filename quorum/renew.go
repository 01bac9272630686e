package quorum

import (
	"context"
	"errors"
	"slices"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

var errNotHeld = errors.New("does not have the lock")

// Renew implements [driver.Store]. A claim is renewed if a majority renews it, and is gone if too
// many servers lack it. Otherwise Renew returns an error, and the caller can trust only its
// previous lease. After a successful renewal, the lock is restored on the servers that have lost
// it.
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if err := s.enter(ctx); err != nil {
		return allFailed(len(refs), err)
	}
	defer s.work.Done()
	outcomes := make([]driver.Outcome, len(refs))
	var sent []driver.Ref // the valid refs
	var at []int          // their indices
	for i, ref := range refs {
		if err := s.checkTTL(ref.TTL); err != nil {
			outcomes[i].Err = err
			continue
		}
		if s.outdated(ref.Name, ref.Token.ID, ref.Token.Ticket) {
			outcomes[i].Standing = lease.Standing{State: lease.Gone, Asked: elapsed.Now()}
			continue
		}
		sent, at = append(sent, ref), append(at, i)
	}
	for i, out := range s.renew(ctx, sent) {
		outcomes[at[i]] = out
	}
	return outcomes
}

func (s *Store) renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if len(refs) == 0 {
		return nil
	}
	r := &renewal{s: s, refs: refs, sentAt: elapsed.Now(), outcomes: make([]driver.Outcome, len(refs)), open: len(refs)}
	for range refs {
		r.polls = append(r.polls, vote.NewPoll(len(s.members)))
		r.responses = append(r.responses, make([]lease.Standing, len(s.members)))
		r.errs = append(r.errs, make([]error, len(s.members)))
	}
	type response struct {
		i   int
		out []driver.Outcome
	}
	responses := make(chan response, len(s.members))
	targets := s.targets(r.sentAt)
	for i, m := range s.members {
		if !targets[i] {
			responses <- response{i, allFailed(len(refs), m.skipError(r.sentAt))}
			continue
		}
		s.work.Go(func() { responses <- response{i, s.renewAt(i, refs)} })
	}
	answered := make([]bool, len(s.members))
	for r.open > 0 {
		a := response{i: slices.Index(answered, false)}
		select {
		case a = <-responses:
		case <-ctx.Done(): // fail each member that is left, so that the error names them
			a.out = allFailed(len(refs), &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()})
		}
		if !answered[a.i] {
			answered[a.i] = true
			r.record(a.i, a.out)
		}
	}
	return r.outcomes
}

// renewal collects the responses to a batch of renewals.
type renewal struct {
	s         *Store
	refs      []driver.Ref
	sentAt    lease.Instant
	polls     []vote.Poll
	responses [][]lease.Standing // by ref and member
	errs      [][]error
	outcomes  []driver.Outcome
	open      int // refs that are not decided
}

// renewAt renews the claims on member i, using that member's tickets.
func (s *Store) renewAt(i int, refs []driver.Ref) []driver.Outcome {
	m := s.members[i]
	memberRefs := make([]driver.Ref, len(refs))
	for j, ref := range refs {
		memberRefs[j] = ref
		memberRefs[j].Token = s.tokenAt(i, ref.Name, ref.Token)
		memberRefs[j].Proof = lease.Proof{} // only a majority can justify a restore; see restore.go
	}
	var out []driver.Outcome
	err := m.call(s.ctx, func(ctx context.Context) error {
		out = m.Store.Renew(ctx, memberRefs)
		for _, o := range out {
			if o.Err == nil {
				return nil // the server is responsive
			}
		}
		if len(out) == 0 {
			return nil
		}
		return out[0].Err
	})
	if out == nil {
		return allFailed(len(refs), err)
	}
	for j, o := range out {
		out[j].Err = timedOut(o.Err, s.o.NodeTimeout)
		switch k := s.find(refs[j].Name, refs[j].Token); {
		case o.Err != nil || o.State != lease.Gone:
		case k == nil:
			out[j] = s.renewFound(i, refs[j], o)
		default:
			s.markMissing(k, i)
		}
	}
	return out
}

// tokenAt returns the claim's token on member i, whose ticket may be lower than the fence.
func (s *Store) tokenAt(i int, name string, t lease.Token) lease.Token {
	s.mu.Lock()
	defer s.mu.Unlock()

	if k := s.claims[claimKey{name, t.ID}]; k != nil && k.held && k.fence == t.Ticket && k.states[i].ticket != 0 && k.states[i].ticket != t.Ticket {
		return lease.Token{ID: t.ID, Ticket: k.states[i].ticket, Owner: t.Owner}
	}
	return t
}

// find returns the claim if this Store knows it as a holder with that fence.
func (s *Store) find(name string, t lease.Token) *claim {
	s.mu.Lock()
	defer s.mu.Unlock()

	if k := s.claims[claimKey{name, t.ID}]; k != nil && k.held && k.fence == t.Ticket {
		return k
	}
	return nil
}

// renewFound renews a hold that another Store acquired, if this member issued a lower ticket and
// was then raised to the hold's fence.
func (s *Store) renewFound(i int, ref driver.Ref, gone driver.Outcome) driver.Outcome {
	m := s.members[i]
	var q lease.Queue
	err := m.call(s.ctx, func(ctx context.Context) (err error) {
		q, err = m.Store.Inspect(ctx, ref.Name)
		return err
	})
	if err != nil {
		return driver.Outcome{Err: err}
	}
	for _, e := range q.Holders() {
		if e.ID != ref.Token.ID || e.Ticket >= ref.Token.Ticket || q.Last != ref.Token.Ticket {
			continue
		}
		ref.Token = lease.Token{ID: e.ID, Ticket: e.Ticket, Owner: e.Owner}
		ref.Proof = lease.Proof{}
		out := gone
		out.Err = m.call(s.ctx, func(ctx context.Context) error {
			out = m.Store.Renew(ctx, []driver.Ref{ref})[0]
			return out.Err
		})
		return out
	}
	return gone
}

func allFailed(n int, err error) []driver.Outcome {
	out := make([]driver.Outcome, n)
	for i := range out {
		out[i].Err = err
	}
	return out
}

// record adds one member's responses.
func (r *renewal) record(i int, out []driver.Outcome) {
	for j := range r.refs {
		if r.decided(j) {
			continue
		}
		poll := &r.polls[j]
		r.responses[j][i], r.errs[j][i] = out[j].Standing, out[j].Err
		switch {
		case out[j].Err != nil:
			poll.Failed()
		case out[j].State == lease.Held:
			poll.Yes()
		default:
			poll.No()
		}
		switch state := poll.State(); {
		case state == vote.Won:
			r.outcomes[j].Standing = r.held(j)
		case state == vote.Lost:
			r.outcomes[j].Standing = r.gone(j)
		case poll.Complete():
			r.outcomes[j].Err = r.unknown(j)
		default:
			continue
		}
		r.open--
	}
}

func (r *renewal) decided(j int) bool {
	return r.outcomes[j].Err != nil || r.polls[j].State() != vote.Open
}

func (r *renewal) held(j int) lease.Standing {
	ref := r.refs[j]
	st := lease.Standing{State: lease.Held, Ticket: ref.Token.Ticket, Asked: earliest(r.sentAt, r.responses[j]), Lease: shortest(r.responses[j])}
	r.s.mu.Lock()
	defer r.s.mu.Unlock()

	if k := r.s.claims[claimKey{ref.Name, ref.Token.ID}]; k != nil && k.held {
		k.until = max(k.until, r.sentAt.Add(st.Lease))
		r.s.restore(k, ref)
	}
	return st
}

// gone returns the standing of a lost hold, and releases it on the remaining members.
func (r *renewal) gone(j int) lease.Standing {
	ref := r.refs[j]
	st := lease.Standing{State: lease.Gone, Asked: r.sentAt}
	for _, a := range r.responses[j] {
		st.Evicted = st.Evicted || a.Evicted
		if a.Holder != nil && st.Holder == nil {
			st.Holder, st.Left = a.Holder, a.Left
		}
		if a.Seal.Closed() && (!st.Seal.Closed() || a.Seal.Victim == ref.Token.ID) {
			st.Seal = a.Seal
		}
	}
	r.s.releaseLost(ref.Name, ref.Token)
	return st
}

// releaseLost releases a lost hold on the members that granted it. If the claim joins again for a
// new ticket, it waits for each member's release first.
func (s *Store) releaseLost(name string, t lease.Token) {
	s.mu.Lock()
	defer s.mu.Unlock()

	k := s.claims[claimKey{name, t.ID}]
	if k == nil || !k.held || k.fence != t.Ticket {
		return
	}
	now := elapsed.Now()
	k.held, k.until = false, now
	for i, m := range s.members {
		ticket := k.states[i].ticket
		if ticket == 0 || k.states[i].busy != nil {
			continue
		}
		k.states[i] = memberState{busy: make(chan struct{})}
		m.undo(pendingRelease{
			name: name, id: t.ID, ticket: ticket, until: now.Add(s.o.LongestTTL), done: func() { s.free(k, i, 0) },
		})
	}
}

// unknown returns the error for a renewal with an undecided vote.
func (r *renewal) unknown(j int) error {
	errs := append([]error(nil), r.errs[j]...)
	for i, a := range r.responses[j] {
		if errs[i] == nil && a.State != lease.Held {
			errs[i] = errNotHeld
		}
	}
	return r.s.noQuorum(errs)
}
