package degrade

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Leave implements [driver.Store]. It releases on the primary first, so that the next local holder
// finds the lock free there.
func (s *Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	s.mu.Lock()
	k := s.claims[claimKey{name, id}]
	s.mu.Unlock()
	if k == nil {
		return s.leaveUnknown(ctx, name, id, ticket, seal)
	}
	s.withLock(func() {
		if k.cancelPromote != nil {
			k.cancelPromote()
		}
	})
	if !k.begin(ctx) {
		return lease.Standing{}, contextFault(ctx)
	}
	defer k.end()

	s.mu.Lock()
	primaryTicket, sent, until, knownTicket, waiting := k.primaryTicket, k.sent, k.until, k.ticket, k.waiting
	s.mu.Unlock()
	isOnPrimary := primaryTicket != 0
	if ticket != 0 && ticket != knownTicket {
		return lease.Standing{State: lease.Gone}, nil
	}
	if ticket != 0 {
		ticket = primaryTicket
	}
	var st lease.Standing
	var unconfirmed error // the primary applied the release, but a failover may undo it
	if isOnPrimary {
		st, unconfirmed = s.primary.Leave(ctx, name, id, ticket, seal)
		if unconfirmed != nil && !driver.Done(unconfirmed) {
			return lease.Standing{}, unconfirmed
		}
		st.Ticket = knownTicket
		if st.State != lease.Held && (!st.Seal.Closed() || st.Seal.Victim != seal.Victim) {
			seal = lease.Seal{} // the primary did not store the seal, so the local store must not either
		}
	}
	local, err := s.local.Leave(ctx, name, id, 0, localSeal(seal, isOnPrimary))
	switch {
	case isOnPrimary: // ignore a local failure: that lock expires with its lease
	case err != nil:
		return lease.Standing{}, err
	default:
		st = local
		if knownTicket == 0 {
			st.Ticket = 0
		}
		if waiting && st.State == lease.Held {
			st.State = lease.Waiting
		}
	}
	s.removeClaim(name, id)
	if unacknowledged := !isOnPrimary && sent; unacknowledged {
		joinFailed := knownTicket == 0
		withdrawn := false
		if joinFailed {
			withdrawn = s.withdraw(ctx, name, id)
		}
		if !withdrawn {
			s.undo(name, id, until, joinFailed)
		}
	}
	return st, unconfirmed
}

// leaveUnknown removes a claim that this Store does not know: another process's hold that an
// operator breaks, or a join that is still in flight.
func (s *Store) leaveUnknown(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	primary, err := callPrimary(s, ctx, name, func(ctx context.Context) (lease.Standing, error) { return s.primary.Leave(ctx, name, id, ticket, seal) })
	down := errors.Is(err, errPrimaryDown)
	var unconfirmed error // the primary applied the release, but a failover may undo it
	if driver.Done(err) {
		unconfirmed, err = err, nil
	}
	if err != nil && !down {
		return lease.Standing{}, err
	}
	if primary.State == lease.Held {
		ticket = 0 // the local ticket differs from the primary's
	}
	local, err := s.local.Leave(ctx, name, id, ticket, localSeal(seal, primary.State == lease.Held))
	if down || primary.Repeated { // the primary may have applied a call whose response was lost
		local.Once, local.Repeated = false, true
	}
	switch {
	case primary.State == lease.Held:
		return primary, unconfirmed
	case err != nil:
		return lease.Standing{}, err
	case local.State == lease.Held, down:
		return local, unconfirmed
	case local.State == lease.Waiting:
		local.State, local.Ticket = lease.Gone, 0 // a waiter is visible only to the Store that joined it
		return local, unconfirmed
	}
	return primary, unconfirmed
}

// withdraw removes the claim of a failed join from the primary, and reports whether it did. It does
// not wait for a primary that has been silent, because the caller has other local locks to release.
func (s *Store) withdraw(ctx context.Context, name, id string) bool {
	var silent bool
	s.withLock(func() { silent = s.probing })
	if silent {
		return false
	}
	_, err := s.primary.Leave(ctx, name, id, 0, lease.Seal{})
	return err == nil || driver.Done(err)
}

// undo removes a claim whose unacknowledged join may have reached the primary. It retries in the
// background until the primary acknowledges or the lease expires.
//
// If the join has failed instead of falling back, the primary may be healthy, and may have granted the
// lock. Close then waits for the first call.
func (s *Store) undo(name, id string, until lease.Instant, joinFailed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return
	}
	tryToSettle := func() bool {
		if elapsed.Now() >= until {
			return true
		}
		ctx, cancel := context.WithTimeout(s.ctx, s.o.Patience)
		defer cancel()
		_, err := s.primary.Leave(ctx, name, id, 0, lease.Seal{})
		return err == nil || driver.Done(err)
	}
	delaysClose := joinFailed && s.down == nil
	if delaysClose {
		s.withdrawals.Add(1)
	}
	s.work.Go(func() {
		settled := tryToSettle()
		if delaysClose {
			s.withdrawals.Done()
		}
		for !settled && elapsed.Pause(s.ctx, time.Second) {
			settled = tryToSettle()
		}
	})
}
