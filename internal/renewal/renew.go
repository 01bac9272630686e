package renewal

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// ErrStopped is returned by [Scheduler.Renew] for an entry that is no longer renewed.
var ErrStopped = errors.New("renewals have stopped")

// Renew renews e immediately. If the store accepts ttl, later renewals use it too. The error is
// ErrStopped or the store's own. A loss is reported to the Holder, or as [Scheduler.Stop] describes.
func (s *Scheduler) Renew(ctx context.Context, e *Entry, ttl time.Duration) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.Check(e)
	s.mu.Lock()
	if e.ended() {
		s.mu.Unlock()
		return ErrStopped
	}
	sent := elapsed.Now()
	e.inFlight++
	waiters := e.awaitCalls()
	waiters.explicit = append(waiters.explicit, cancel)
	e.pinned = true
	e.keeper.Asked(sent, ttl)
	refs := []driver.Ref{e.ref(ttl)}
	s.mu.Unlock()

	outcomes := s.store.Renew(ctx, refs)
	out := outcomes[0]
	renewed := out.Err == nil && out.State == lease.Held
	if renewed {
		s.mu.Lock()
		e.keeper.Raise(ttl)
		s.mu.Unlock()
	}
	s.complete([]*Entry{e}, refs, outcomes, sent)
	if !renewed && errors.Is(context.Cause(ctx), ErrStopped) {
		return ErrStopped
	}
	return out.Err
}

// complete applies the outcomes of one call and notifies the holders.
func (s *Scheduler) complete(batch []*Entry, refs []driver.Ref, outcomes []driver.Outcome, sent lease.Instant) {
	type event struct {
		holder Holder
		slack  time.Duration
		err    error
	}
	var lost []*Entry
	var renewed, late []event

	s.mu.Lock()
	now := elapsed.Now()
	for i, e := range batch {
		out := outcomes[i]
		before, isLate := e.keeper.Until(), e.keeper.Late(now) && !e.reportedLate
		order := e.apply(out, refs[i].TTL, now, sent)
		e.reportedLate = out.Err != nil && (e.reportedLate || isLate)
		e.callReturned()
		if s.schedule(e, order) {
			lost = append(lost, e)
			continue
		}
		if e.Holder != nil && order.Until > before {
			renewed = append(renewed, event{holder: e.Holder, slack: before.Sub(now), err: nil})
		}
		if e.Holder != nil && isLate {
			late = append(late, event{holder: e.Holder, slack: before.Sub(now), err: out.Err})
		}
	}
	lost = append(lost, s.runDue(now)...)
	s.mu.Unlock()

	notifyLost(lost...)
	for _, ev := range late {
		ev.holder.Late(ev.slack, ev.err)
	}
	for _, ev := range renewed {
		ev.holder.Renewed(ev.slack)
	}
}

// apply updates the lease with the outcome of a renewal for ttl.
func (e *Entry) apply(out driver.Outcome, ttl time.Duration, now, sent lease.Instant) lease.Order {
	switch {
	case out.Err != nil:
		return e.keeper.Failed(now, sent, out.Err)
	case e.Holder == nil && (out.State == lease.Waiting || out.State == lease.Held):
		return e.keeper.Renewed(now, sent, ttl) // only plans the next renewal: a waiter trusts nothing
	case e.Holder == nil:
		return e.keeper.Gone(now, lease.Loss{Why: lease.Vanished})
	case out.State != lease.Held:
		return e.gone(out.Standing, now)
	}
	from, length := Proven(out.Standing, sent, ttl)
	if from < sent { // the next renewal may already be due: a quarter of a timeout prevents a busy loop
		e.notBefore = sent.Add(lease.AttemptTimeout(ttl) / 4)
	}
	return e.keeper.Renewed(now, from, min(length, ttl))
}

// Proven returns the start and length of the lease that an acknowledged renewal for ttl proves. The
// lease starts at the send time, unless the store dates it earlier.
func Proven(st lease.Standing, sent lease.Instant, ttl time.Duration) (from lease.Instant, length time.Duration) {
	return min(sent, cmp.Or(st.Asked, sent)), cmp.Or(st.Lease, ttl)
}
