package quorum

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// Wait implements [driver.Store]. Only the first waiter for a name polls the members: periodically,
// and immediately after a release in this process. The other waiters share the result.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	return s.waiting.Wait(ctx, name, id, rev, func(ctx context.Context) (lease.Standing, time.Duration, error) {
		s.mu.Lock()
		k, l := s.claims[claimKey{name, id}], s.queues[name]
		if k == nil || !k.queued {
			s.mu.Unlock()
			st, err := s.poll(ctx, name, id)
			return st, elapsed.PollInterval(), err
		}
		st, due, now := l.standing(k), l.due, elapsed.Now()
		if st.Rev != rev || due > now {
			s.mu.Unlock()
			return st, due.Sub(now), nil
		}
		c := k.request
		l.due, l.hints = now.Add(elapsed.PollInterval()), nil
		s.mu.Unlock()
		st, err := s.retry(ctx, k, c)
		return st, 0, err // a hint may have arrived in the meantime
	})
}

// retry tries to acquire the lock for a queued claim.
func (s *Store) retry(ctx context.Context, k *claim, c lease.Claim) (lease.Standing, error) {
	if err := s.enter(ctx); err != nil {
		return lease.Standing{}, err
	}
	defer s.work.Done()
	st, err := s.backlog.Update(ctx, func() (lease.Standing, error) { return s.try(ctx, k, c) })
	if err != nil {
		return lease.Standing{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case st.State == lease.Held && !k.gone:
		s.unqueue(k)
	case st.State == lease.Busy && k.queued:
		return s.markWaiting(k, st), nil
	default: // removed by an operator or by this process
		s.removeClaim(k)
		st = lease.Standing{State: lease.Gone, Seal: st.Seal}
	}
	return waitlist.Dated(st, st.Asked), nil
}

// poll reads the standing of a claim that does not wait in this Store. A read proves no lease, so
// the caller must confirm a grant with Join.
func (s *Store) poll(ctx context.Context, name, id string) (lease.Standing, error) {
	sentAt := elapsed.Now()
	q, err := s.Inspect(ctx, name)
	st := q.Standing(id, q.Now)
	st.Lease = 0
	return waitlist.Dated(st, sentAt), err
}

// hintDelay is how long to wait for more hints after the first. A release is sent to all members
// concurrently, so their hints arrive close together.
const hintDelay = 10 * time.Millisecond

// onHint handles a member's hint that the name is free. An attempt would fail until a majority is
// free, so the first waiter polls after a majority of hints, or after hintDelay.
func (s *Store) onHint(i int, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	l := s.queues[name]
	if l == nil {
		return
	}
	if l.hints == nil {
		l.hints = make(map[int]bool)
	}
	l.hints[i] = true
	delay := hintDelay
	if len(l.hints) >= vote.Majority(len(s.members)) {
		delay = 0
	}
	l.due = min(l.due, elapsed.Now().Add(delay))
	s.waiting.WakeFirst(name)
}
