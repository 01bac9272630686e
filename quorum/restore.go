package quorum

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// markMissing records that member i lacks a hold of this Store. It may have lost its data, been
// skipped, or granted the lock to another claim during the acquisition.
func (s *Store) markMissing(k *claim, i int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if k.held && k.states[i].busy == nil {
		k.states[i].missed = true
	}
}

// restore recreates a hold on the members that lack it, after a majority has renewed it. Each
// restored member lets the hold survive one more failure. This is safe because a member grants only
// a free lock, and the hold has had a majority throughout. The caller holds s.mu.
//
// The member's last ticket is raised to at least the hold's fence, so its next grant has a higher
// one.
func (s *Store) restore(k *claim, ref driver.Ref) {
	if !k.held || k.fence != ref.Token.Ticket {
		return
	}
	// Match the lease on the other members. A renewal that only checks the hold may have a shorter
	// TTL.
	ttl := max(ref.TTL, k.until.Sub(elapsed.Now()))
	c := lease.Claim{ID: k.id, Owner: ref.Token.Owner, TTL: ttl, Fence: k.fence, NoWait: true, OnSeal: lease.SealFail}
	for i := range s.members {
		if !k.states[i].missed || k.states[i].busy != nil {
			continue
		}
		k.states[i] = memberState{busy: make(chan struct{})}
		s.work.Go(func() { s.rejoin(k, i, c) })
	}
}

// rejoin restores a hold on member i.
func (s *Store) rejoin(k *claim, i int, c lease.Claim) {
	m := s.members[i]
	st := s.joinBetweenWaiters(k, m, c)
	got := st.State == lease.Held
	s.mu.Lock()
	defer s.mu.Unlock()

	stillHeld := k.held && k.fence == c.Fence
	if !got || stillHeld {
		s.freeLocked(k, i, st.Ticket)
		return
	}
	m.undo(s.rollback(k, i, st.Ticket, c.TTL)) // the hold has ended in the meantime
}

// joinBetweenWaiters requests a hold from a member that lacks it. Each poll of a waiter acquires the
// lock on that member and rolls it back, so a few waiters occupy it most of the time. A single
// request for each renewal would rarely succeed.
func (s *Store) joinBetweenWaiters(k *claim, m *member, c lease.Claim) (st lease.Standing) {
	const (
		maxAttempts = 50 // limits the calls if the other claim was abandoned
		minPause    = 5 * time.Millisecond
		jitter      = 10 * time.Millisecond
	)
	for range maxAttempts {
		err := m.call(s.ctx, func(ctx context.Context) (err error) {
			st, err = m.Store.Join(ctx, k.name, c)
			return err
		})
		if err != nil {
			return lease.Standing{} // if it did succeed, the next renewal or the release finds it
		}
		occupied := st.State == lease.Busy && !st.Seal.Closed()
		if !occupied {
			break
		}
		slept := elapsed.Pause(s.ctx, minPause+rand.N(jitter))
		if !slept || s.closing() || !s.hasLease(k, c.Fence) {
			break
		}
	}
	return st
}

// hasLease reports whether the claim holds the lock with that fence, and its lease has not ended.
func (s *Store) hasLease(k *claim, fence uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return k.held && k.fence == fence && elapsed.Now() < k.until
}
