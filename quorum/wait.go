package quorum

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// Wait implements [driver.Store]. Of the goroutines that wait for a name only the first one asks the members: from time to time, and at once
// when the lock is released in this process. All of them get the answer.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	return s.waiting.Wait(ctx, name, id, rev, func(ctx context.Context) (lease.Standing, time.Duration, error) {
		s.mu.Lock()
		k, l := s.claims[place{name, id}], s.lines[name]
		if k == nil || !k.queued {
			s.mu.Unlock()
			st, err := s.poll(ctx, name, id)
			return st, pollTime(), err
		}
		st, due, now := l.standing(k), l.due, elapsed.Now()
		if st.Rev != rev || due > now {
			s.mu.Unlock()
			return st, due.Sub(now), nil
		}
		c := k.asks
		l.due, l.hints = now.Add(pollTime()), nil
		s.mu.Unlock()
		st, err := s.poke(ctx, k, c)
		return st, 0, err // a hint may have come meanwhile
	})
}

// poke asks for a claim that waits.
func (s *Store) poke(ctx context.Context, k *claim, c lease.Claim) (lease.Standing, error) {
	if err := s.enter(ctx); err != nil {
		return lease.Standing{}, err
	}
	defer s.work.Done()
	st, err := s.try(ctx, k, c)
	if err != nil {
		return lease.Standing{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case st.State == lease.Held && !k.gone:
		s.unqueue(k)
	case st.State == lease.Busy && k.queued:
		return s.waits(k, st), nil
	default: // an operator has taken it out, or its own process
		s.strike(k)
		st = lease.Standing{State: lease.Gone, Seal: st.Seal}
	}
	return waitlist.Dated(st, st.Asked), nil
}

// poll reads the standing of a claim that does not wait in this Store. A read proves no lease, so
// the caller must confirm a grant with Join.
func (s *Store) poll(ctx context.Context, name, id string) (lease.Standing, error) {
	asked := elapsed.Now()
	q, err := s.Inspect(ctx, name)
	st := q.Standing(id, q.Now)
	st.Lease = 0
	return waitlist.Dated(st, asked), err
}

// othersSoon is how long after the first member's hint the others' must have come: a release goes to
// all members at once.
const othersSoon = 10 * time.Millisecond

// hinted is told that the name is free at a member. The first of this process asks when it
// is so at a majority, for before that it would be refused, or a moment later.
func (s *Store) hinted(i int, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	l := s.lines[name]
	if l == nil {
		return
	}
	if l.hints == nil {
		l.hints = make(map[int]bool)
	}
	l.hints[i] = true
	soon := othersSoon
	if len(l.hints) >= vote.Majority(len(s.members)) {
		soon = 0 // mutant: hint-not-delayed
	}
	l.due = min(l.due, elapsed.Now().Add(soon)) // mutant: hint-followed
	s.waiting.WakeFirst(name)
}
