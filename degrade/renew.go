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
	var local, primary []driver.Ref
	var localIndexes, primaryIndexes []int // their indexes in refs
	for i, ref := range refs {
		k, err := s.known(ctx, ref)
		if k == nil {
			outcomes[i].Err = err
			continue
		}
		s.mu.Lock()
		if k.ticket == ref.Token.Ticket { // both are 0 for a waiter
			known[i] = k
			ref.Token.Ticket = k.localTicket
			if k.ticket == 0 {
				ref.Fence = 0 // a waiter must not raise the fence, even if it holds the local lock
			}
			local, localIndexes = append(local, ref), append(localIndexes, i)
		}
		if known[i] != nil && k.primaryTicket != 0 {
			ref.Token.Ticket = k.primaryTicket
			primary, primaryIndexes = append(primary, ref), append(primaryIndexes, i)
		}
		s.mu.Unlock()
	}
	for n, out := range s.local.Renew(ctx, local) {
		outcomes[localIndexes[n]] = out
	}
	for n, out := range s.renewPrimary(ctx, primary) {
		i := primaryIndexes[n]
		if out.Err == nil {
			localDecides := s.resolveAdopted(known[i], out.Standing)
			if localDecides {
				continue
			}
		}
		outcomes[i] = both(outcomes[i], out)
	}
	for _, i := range localIndexes {
		outcomes[i] = s.renewed(refs[i], known[i], outcomes[i])
	}
	return outcomes
}

// known returns the claim, or nil if it does not exist. A claim that another process on this host
// joined is adopted from the local store.
func (s *Store) known(ctx context.Context, ref driver.Ref) (*claim, error) {
	p := claimKey{ref.Name, ref.Token.ID}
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
		holdEnded := ref.Token.Ticket != 0 && !e.Held()
		if e.ID != ref.Token.ID || holdEnded {
			continue
		}
		k = &claim{turn: make(chan struct{}, 1), c: e.Claim, localTicket: e.Ticket, ticket: ref.Token.Ticket}
		k.c.TTL = ref.TTL
		k.primaryTicket, k.adopted = ref.Token.Ticket, true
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
		k.primaryTicket, k.cause = 0, errAdopted
	}
	return degraded
}

var errAdopted = errors.New("the process that acquired the lock could not reach the primary store")

func (s *Store) renewPrimary(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if len(refs) == 0 {
		return nil
	}
	return s.primary.Renew(ctx, refs) // even if it seems to be down: a full hold has no fallback
}

// both combines the outcomes of a full hold, which lasts only while both stores have it.
func both(local, primary driver.Outcome) driver.Outcome {
	switch {
	case primary.Err != nil || primary.State != lease.Held:
		return primary
	case local.Err != nil || local.State != lease.Held:
		return local
	}
	primary.Lease, primary.Asked = min(local.Lease, primary.Lease), min(local.Asked, primary.Asked)
	return primary
}

// renewed converts an outcome to the caller's view of the claim. For a degraded hold, it starts an
// attempt on the primary, whose result the next renewal reports.
func (s *Store) renewed(ref driver.Ref, k *claim, out driver.Outcome) driver.Outcome {
	if out.Err != nil {
		return out
	}
	s.mu.Lock()
	k.expires = max(k.expires, elapsed.Now().Add(ref.TTL))
	degraded, cause, lost := k.cause != nil && k.primaryTicket == 0, k.cause, k.lost
	wasWaiting := ref.Token.Ticket == 0 || k.ticket == 0
	s.mu.Unlock()
	switch {
	case lost != nil:
		s.removeClaim(ref.Name, ref.Token.ID)
		return driver.Outcome{Standing: *lost}
	case wasWaiting:
		// The claim was in the local queue, or held the local lock and waited for the primary. It may
		// have been granted since then, so the outcome must not end it.
		out.Ticket, out.Room = 0, 0
		if out.State == lease.Held {
			out.State = lease.Waiting
		}
		return out
	case out.State != lease.Held:
		s.removeClaim(ref.Name, ref.Token.ID)
		return out
	case degraded:
		s.promote(ref.Name, k, out.Standing)
	}
	out.Ticket, out.Degraded = ref.Token.Ticket, cause
	return out
}

// promote tries to acquire a degraded hold's lock on the primary. It runs in the background so that
// a hung primary does not delay renewals. An error does not end the hold.
func (s *Store) promote(name string, k *claim, local lease.Standing) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed || k.cancelPromote != nil {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, lease.CallTimeout)
	k.cancelPromote = cancel
	s.work.Go(func() {
		defer func() {
			cancel()
			s.withLock(func() { k.cancelPromote = nil })
		}()
		if !k.begin(ctx) {
			return
		}
		defer k.end()

		st, err := s.joinPrimary(ctx, name, k, k.c, local)
		if err == nil && (st.State == lease.Gone || st.State == lease.Left) {
			st.State = lease.Gone
			s.withLock(func() { k.lost = &st })
			s.Tell(driver.Notice{}) // trigger a renewal now
		}
	})
}

func (s *Store) removeClaim(name, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.claims, claimKey{name, id})
}
