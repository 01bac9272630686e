package renewal

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// onNotice handles a notice that one claim was broken or that any may be gone. A notice is only a
// hint: the store is queried, and its response decides.
func (s *Scheduler) onNotice(n driver.Notice) {
	if n.Free {
		return
	}
	all := n == driver.Notice{}
	s.mu.Lock()
	defer s.mu.Unlock()
	var suspects []*Entry
	for e := range s.held {
		if e.ID == n.ID && e.Name == n.Name {
			e.notice = &n.Seal
		} else if !all {
			continue
		}
		e.pinned = true
		suspects = append(suspects, e)
	}
	if len(suspects) > 0 {
		s.work.Go(func() { s.revalidate(suspects) })
	}
}

// Explain returns why e is gone, given the store's response and any notice received about it.
func (s *Scheduler) Explain(e *Entry, st lease.Standing) lease.Loss {
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.Holder.Explain(st, e.notice)
}

// Ref describes e and the lease that its store has acknowledged.
func (s *Scheduler) Ref(e *Entry) driver.Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.ref(e.keeper.TTL())
}

// MarkLost records that the store no longer has e, and notifies its Holder.
func (s *Scheduler) MarkLost(e *Entry) {
	s.mu.Lock()
	lost := !e.ended() && s.schedule(e, e.keeper.Gone(elapsed.Now(), e.Holder.Explain(lease.Standing{}, e.notice)))
	s.mu.Unlock()
	if lost {
		notifyLost(e)
	}
}

// MarkLostBy is like MarkLost, for a loss whose reason the caller knows.
func (s *Scheduler) MarkLostBy(e *Entry, loss lease.Loss) {
	s.mu.Lock()
	lost := !e.ended() && s.schedule(e, e.keeper.Gone(elapsed.Now(), loss))
	s.mu.Unlock()
	if lost {
		notifyLost(e)
	}
}

// revalidate checks that the store still has the entries. It retries, because a newly promoted
// server may not respond yet and the next renewal may be hours away.
func (s *Scheduler) revalidate(entries []*Entry) {
	for failures := 1; ; failures++ {
		var failed []*Entry
		for batch := range slices.Chunk(entries, batchSize) {
			failed = append(failed, s.probe(batch)...)
		}
		if len(failed) == 0 || !elapsed.Pause(s.ctx, Backoff(failures)) {
			return
		}
		entries = failed
	}
}

// probe renews the batch for the store's minimum TTL, so that it does not prolong a hold that must
// not be renewed. It extends no trust, and returns the entries that got no response.
func (s *Scheduler) probe(batch []*Entry) (failed []*Entry) {
	var refs []driver.Ref
	var timeout time.Duration
	s.mu.Lock()
	batch = slices.DeleteFunc(batch, (*Entry).ended)
	for _, e := range batch {
		e.inFlight++
		refs = append(refs, e.ref(s.minTTL))
		timeout = max(timeout, lease.AttemptTimeout(e.keeper.TTL()))
	}
	s.mu.Unlock()
	if len(refs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	outcomes := s.store.Renew(ctx, refs)

	var lost []*Entry
	s.mu.Lock()
	for i, e := range batch {
		switch out := outcomes[i]; {
		case out.Err != nil:
			failed = append(failed, e)
		case out.State != lease.Held:
			if s.schedule(e, e.gone(out.Standing, elapsed.Now())) {
				lost = append(lost, e)
			}
		}
		e.callReturned()
	}
	s.mu.Unlock()
	notifyLost(lost...)
	return failed
}

// Backoff returns the delay after the given number of consecutive failures.
func Backoff(failures int) time.Duration {
	return elapsed.Backoff(failures, 50*time.Millisecond, time.Second)
}
