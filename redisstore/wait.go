package redisstore

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// Wait implements [driver.Store]. It blocks until a notification arrives or a poll finds a change.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	s.mu.Lock()
	k := s.book.Claim(name, id)
	known := k != nil && (k.Held() || k.Waits())
	s.mu.Unlock()
	if !known {
		return s.poll(ctx, name, id)
	}
	return s.waiting.Wait(ctx, name, id, rev, func(ctx context.Context) (lease.Standing, time.Duration, error) {
		st, due, c := s.check(k)
		for st.Rev == rev && due <= elapsed.Now() {
			request := func() (lease.Standing, error) { return classified(s.requestStanding(ctx, k, c)) }
			if _, err := s.serverFor(ctx, name).backlog.Update(ctx, request); err != nil {
				return lease.Standing{}, 0, err
			}
			st, due, c = s.check(k)
		}
		return st, due.Sub(elapsed.Now()), nil
	})
}

// check returns the claim's state and the time of its next poll.
func (s *Store) check(k *lines.Claim) (st lease.Standing, due lease.Instant, c lease.Claim) {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.book.Check(k)
}

// poll serves Wait for a claim that another Store joined. This Store gets no notifications for it.
func (s *Store) poll(ctx context.Context, name, id string) (lease.Standing, error) {
	select {
	case <-time.After(s.book.PollTime()):
	case <-ctx.Done():
		return lease.Standing{}, fault(ctx.Err())
	}
	sentAt := elapsed.Now()
	q, err := s.Inspect(ctx, name)
	if err != nil {
		return lease.Standing{}, err
	}
	for _, e := range q.Holders() {
		if e.ID == id {
			// A read proves no lease. The shortest renewal is a write that reports the time left.
			out := s.Renew(ctx, []driver.Ref{{Name: name, Token: lease.Token{ID: id, Ticket: e.Ticket, Owner: e.Owner}, TTL: minTTL}})[0]
			return waitlist.Dated(out.Standing, out.Asked), out.Err
		}
	}
	return waitlist.Dated(q.Standing(id, q.Now), sentAt), nil
}
