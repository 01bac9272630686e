package memstore

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// Wait implements [driver.Store]. Notifications cannot be lost, so a waiter needs to poll only when
// a lease or seal expires.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	return s.waiting.Wait(ctx, name, id, rev, func(context.Context) (st lease.Standing, nextPoll time.Duration, _ error) {
		start := elapsed.Now()
		_ = s.update(name, func(q *lease.Queue, now time.Time) error {
			st = waitlist.Dated(q.Standing(id, now), start)
			if st.Rev != rev && st.State == lease.Held { // the grant may be old, so restart its lease
				i := slices.IndexFunc(q.Claims, func(e lease.Entry) bool { return e.ID == id })
				st = waitlist.Dated(q.Renew(id, st.Ticket, q.Claims[i].TTL, 0, now), start)
			}
			nextPoll = time.Hour
			if due := q.Due(); !due.IsZero() {
				nextPoll = due.Sub(now)
			}
			return nil
		})
		return st, nextPoll, nil
	})
}

// update applies f to a name's queue and wakes the waiters whose standing has changed.
func (s *Store) update(name string, f func(q *lease.Queue, now time.Time) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.now()
	q := s.names[name]
	if q == nil {
		s.evictIdle(now)
		q = &lease.Queue{Last: s.last}
		s.names[name] = q
	}
	err := f(q, now)
	s.waiting.Compare(name, q)
	return err
}

// evictIdle deletes unused names. It checks eight names for each new one, so unused names do not
// accumulate.
//
// A name is kept until the clock has passed its last ticket. A proposed ticket can be below the
// clock, so a recreated name also starts above the highest evicted ticket.
func (s *Store) evictIdle(now time.Time) {
	remaining := 8
	for name, q := range s.names {
		q.Advance(now)
		if q.Idle() && q.Last+lease.RoomLimit < uint64(now.UnixMicro()) {
			delete(s.names, name)
			s.last = max(s.last, q.Last)
		}
		remaining--
		if remaining == 0 {
			return
		}
	}
}
