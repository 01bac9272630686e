package degrade

import (
	"context"
	"errors"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Renew implements [driver.Store].
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := make([]driver.Outcome, len(refs)) // Gone
	known := make([]*claim, len(refs))
	var here, there []driver.Ref
	var atHere, atThere []int // the indices of those
	for i, ref := range refs {
		k, err := s.known(ctx, ref)
		if k == nil {
			outcomes[i].Err = err
			continue
		}
		s.mu.Lock()
		if k.ticket == ref.Token.Ticket { // 0: it waits
			known[i] = k
			ref.Token.Ticket = k.here
			if k.ticket == 0 {
				ref.Fence = 0 // who waits raises nothing, also where it holds here
			}
			here, atHere = append(here, ref), append(atHere, i)
		}
		if known[i] != nil && k.there != 0 {
			ref.Token.Ticket = k.there
			there, atThere = append(there, ref), append(atThere, i)
		}
		s.mu.Unlock()
	}
	for n, out := range s.local.Renew(ctx, here) {
		outcomes[atHere[n]] = out
	}
	for n, out := range s.renewPrimary(ctx, there) {
		i := atThere[n]
		if out.Err == nil && s.resolveAdopted(known[i], out.Standing) {
			continue // the local outcome decides
		}
		outcomes[i] = both(outcomes[i], out)
	}
	for _, i := range atHere {
		outcomes[i] = s.renewed(refs[i], known[i], outcomes[i])
	}
	return outcomes
}

// known returns what is known of the claim. One that another process of this host has joined
// is looked up in the local store: a hold that goes on here. nil: there is none.
func (s *Store) known(ctx context.Context, ref driver.Ref) (*claim, error) {
	p := place{ref.Name, ref.Token.ID}
	s.mu.Lock()
	k := s.claims[p]
	s.mu.Unlock()
	if k != nil {
		return k, nil
	}
	q, err := s.local.Inspect(ctx, ref.Name)
	if err != nil {
		return nil, err
	}
	for _, e := range q.Claims {
		if e.ID != ref.Token.ID || !e.Held() && ref.Token.Ticket != 0 {
			continue
		}
		k = &claim{turn: make(chan struct{}, 1), c: e.Claim, here: e.Ticket, ticket: ref.Token.Ticket}
		k.c.TTL = ref.TTL
		k.there, k.adopted = ref.Token.Ticket, true
		s.mu.Lock()
		s.claims[p] = k
		s.mu.Unlock()
		return k, nil
	}
	return nil, nil
}

// resolveAdopted uses the primary's first response about another process's hold to decide whether
// that hold is degraded. If the name is free there, a degraded hold cannot be told apart from a lost
// one, so it is treated as degraded. In every other case the primary's response stands.
func (s *Store) resolveAdopted(k *claim, primary lease.Standing) (degraded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	degraded = k.adopted && primary.State == lease.Gone && primary.Holder == nil && !primary.Seal.Closed()
	k.adopted = false
	if degraded {
		k.there, k.why = 0, errAdopted
	}
	return degraded
}

var errAdopted = errors.New("the process that acquired the lock could not reach the primary store")

func (s *Store) renewPrimary(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if len(refs) == 0 {
		return nil
	}
	outcomes, err := ask(s, ctx, s.patience(ctx), func(ctx context.Context) ([]driver.Outcome, error) {
		all := s.primary.Renew(ctx, refs)
		for _, out := range all {
			if out.Err == nil || !unavailable(out.Err) {
				return all, nil
			}
		}
		return all, all[0].Err
	})
	if err == nil {
		return outcomes
	}
	outcomes = make([]driver.Outcome, len(refs))
	for i := range outcomes {
		outcomes[i].Err = &driver.Fault{Kind: driver.Unavailable, Err: err}
	}
	return outcomes
}

// both is the outcome of a claim that both stores have: it is held as long as both say so.
func both(here, there driver.Outcome) driver.Outcome {
	switch {
	case there.Err != nil || there.State != lease.Held: // mutant: whole-hold-ends
		return there
	case here.Err != nil || here.State != lease.Held:
		return here
	}
	there.Lease, there.Asked = min(here.Lease, there.Lease), min(here.Asked, there.Asked)
	return there
}

// renewed is the outcome as the caller knows the claim. One that holds on this host only
// asks the primary once more, and hears of it with its next renewal.
func (s *Store) renewed(ref driver.Ref, k *claim, out driver.Outcome) driver.Outcome {
	if out.Err != nil {
		return out
	}
	s.mu.Lock()
	k.ends = max(k.ends, elapsed.Now().Add(ref.TTL))
	degraded, waits, why, lost := k.why != nil && k.there == 0, k.ticket == 0, k.why, k.lost
	s.mu.Unlock()
	switch {
	case lost != nil:
		s.strike(ref.Name, ref.Token.ID)
		return driver.Outcome{Standing: *lost}
	case waits:
		// It stands in the local queue, or holds there and waits for the primary.
		out.Ticket, out.Room = 0, 0
		if out.State == lease.Held {
			out.State = lease.Waiting
		}
		return out
	case out.State != lease.Held:
		s.strike(ref.Name, ref.Token.ID)
		return out
	case degraded:
		s.reach(ref.Name, k, out.Standing)
	}
	out.Ticket, out.Degraded = ref.Token.Ticket, why
	return out
}

// reach asks the primary for a hold of this host in the background: a primary that hangs
// must not cost a renewal its time. One that refuses is no reason to end what goes on here.
func (s *Store) reach(name string, k *claim, here lease.Standing) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed || k.reaches != nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.o.Patience)
	k.reaches = cancel
	s.work.Go(func() {
		defer func() {
			cancel()
			s.note(func() { k.reaches = nil })
		}()
		if !k.begin(ctx) {
			return
		}
		defer k.end()

		st, err := s.joinPrimary(ctx, name, k, k.c, here)
		if err == nil && (st.State == lease.Gone || st.State == lease.Left) {
			st.State = lease.Gone
			s.note(func() { k.lost = &st }) // mutant: loser-keeps-host-lock
			s.Tell(driver.Notice{})         // so that it is asked for now
		}
	})
}

func (s *Store) strike(name, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.claims, place{name, id})
}
