package etcdstore

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	pollInterval          = 10 * time.Second // in case a watch loses an event
	unwatchedPollInterval = time.Second
	minSealPollInterval   = 10 * time.Millisecond // etcd can keep a seal after its time has passed

	// A granted waiter needs no renewal if it has used at most maxGrantAge and an eighth of its TTL.
	maxGrantAge = 5 * time.Second
)

// Wait implements [driver.Store]. Only the first waiter of a lock polls it, and wakes the others
// when their standing changes.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	if err := s.checkOpen(ctx); err != nil {
		return lease.Standing{}, err
	}
	w := s.addWaiter(s.keyspace(name), id)
	defer s.removeWaiter(w, id)
	readsOnce := rev == 0 // no standing has that revision, so the first poll ends the wait
	if !readsOnce {
		select { // a poll before the watch starts would have to be repeated
		case <-w.started:
		case <-time.After(unwatchedPollInterval):
		case <-ctx.Done():
		}
	}
	return s.waiting.Wait(ctx, name, id, rev, func(ctx context.Context) (lease.Standing, time.Duration, error) {
		if err := s.checkOpen(ctx); err != nil {
			return lease.Standing{}, 0, err
		}
		st, err := withLeases(s, func() (lease.Standing, error) { return s.standing(ctx, w.keys, id, readsOnce) })
		next := unwatchedPollInterval
		if w.active.Load() {
			next = pollInterval
		}
		if st.Seal.Closed() {
			next = min(next, max(st.Seal.For+time.Millisecond, minSealPollInterval))
		}
		if st.Left > 0 {
			next = min(next, st.Left+time.Millisecond)
		}
		return st, next, err
	})
}

// poll reads a lock on behalf of all its waiters.
func (s *Store) poll(ctx context.Context, k keyspace) (*view, error) {
	s.clearBlockers(k) // any deletion during the read may matter
	v, err := s.readSettled(ctx, k)
	if err != nil {
		return nil, err
	}
	s.setBlockers(k, v)
	s.waiting.Compare(k.name(s.o.Prefix), v.queue())
	return v, nil
}

// standing polls for a waiting claim. A grant is dated from the claim's last confirmed renewal,
// never from the read that found it. The holder's remaining time costs a request, so it is set only
// if wantsLeft is.
func (s *Store) standing(ctx context.Context, k keyspace, id string, wantsLeft bool) (lease.Standing, error) {
	for attempt := 0; ; attempt++ {
		v, err := s.polls.Do(ctx, k, struct{}{})
		if err != nil {
			return lease.Standing{}, err
		}
		st, stored := v.queue().Standing(id, v.now), v.claims[id]
		if h := st.Holder; h != nil && v.claims[h.ID].isReservation() { // no event marks its end on the clock
			st.Left = max(v.claims[h.ID].reservedFor(v.now), 0)
		} else if h != nil && wantsLeft {
			st.Left = s.leaseLeft(ctx, v.claims[h.ID])
		}
		stillWaiting := st.State == lease.Waiting && stored.alive
		if st.State == lease.Gone || stillWaiting {
			return waitlist.Dated(st, elapsed.Now()), nil
		}
		c := claimState{keys: k, storedClaim: *stored, standing: st}
		if own, ok := s.tracked(k, id); ok && c.alive && c.revision != 0 && own.Lease == c.Lease {
			c.sent = own.sent
			if elapsed.Now().Sub(c.sent) <= min(c.TTL/8, maxGrantAge) {
				return s.track(c), nil
			}
		}
		if st, ok, err := s.extend(ctx, c, c.TTL); ok || err != nil {
			return st, err
		}
		if err := backoff(ctx, attempt); err != nil {
			return lease.Standing{}, err
		}
	}
}

func (s *Store) addWaiter(k keyspace, id string) *watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watchLocked(k, 0)
	w.waiters[id]++
	return w
}

func (s *Store) removeWaiter(w *watch, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.waiters[id]--
	if w.waiters[id] == 0 {
		delete(w.waiters, id)
	}
	s.lingerLocked(w)
}

func (s *Store) inWait(k keyspace, id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[k]
	return w != nil && w.waiters[id] > 0
}

// setBlockers tells the lock's watch which deletions require a poll.
func (s *Store) setBlockers(k keyspace, v *view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.watches[k]; w != nil {
		w.blockers = blockers(v.entries, w.waiters)
	}
}

// clearBlockers tells the lock's watch that every deletion requires a poll.
func (s *Store) clearBlockers(k keyspace) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if w := s.watches[k]; w != nil {
		w.blockers = nil
	}
}

// blockers returns claims of which one must be removed before the standing of a waiter can change. They
// are the waiters themselves, and the nearest claims ahead that leave no room for the first of them. A
// release therefore wakes only the processes whose turn is near. The result is nil if the first waiter
// already has room.
func blockers(entries []lease.Entry, waiters map[string]int) map[string]bool {
	ids := make(map[string]bool)
	for id := range waiters {
		ids[id] = true
	}
	first := slices.IndexFunc(entries, func(e lease.Entry) bool { return ids[e.ID] })
	if first < 0 {
		return ids
	}
	room := entries[first].Capacity() - entries[first].Weight()
	for _, e := range slices.Backward(entries[:first]) {
		ids[e.ID] = true
		room -= e.Weight()
		if room < 0 {
			return ids
		}
	}
	return nil
}
