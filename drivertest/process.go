package drivertest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A process is one client of the store. Its methods fail the test on an error.
type process struct {
	driver.Store
	w *fixture
}

func (w *fixture) process() *process {
	w.Helper()
	p := &process{Store: w.open(), w: w}
	w.Cleanup(func() {
		if err := p.Close(); err != nil {
			w.Errorf("close: %v", err)
		}
	})
	return p
}

// call returns the context for one call.
func (p *process) call() (context.Context, context.CancelFunc) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(p.w.Context(), hangTimeout)
	return ctx, func() {
		cancel()
		p.w.took(time.Since(began))
	}
}

func (p *process) join(name string, c lease.Claim) lease.Standing {
	p.w.Helper()
	ctx, cancel := p.call()
	defer cancel()
	st, err := p.Join(ctx, name, c)
	if err != nil {
		p.w.Fatalf("join %q: %v", name, err)
	}
	return st
}

func (p *process) joins(name string, c lease.Claim, want lease.State) lease.Standing {
	p.w.Helper()
	st := p.join(name, c)
	if st.State != want {
		p.w.Fatalf("join %q: %v, want %v; %s", name, st.State, want, p.describe(name))
	}
	return st
}

// holds joins and expects a grant.
func (p *process) holds(name string, c lease.Claim) lease.Standing {
	p.w.Helper()
	return p.joins(name, c, lease.Held)
}

// holdsUntil is like holds, for a short lease. It reports false if the machine stalled and the
// lease expired before the response. sent is the earliest possible start of the lease.
func (p *process) holdsUntil(name string, c lease.Claim) (st lease.Standing, sent time.Time, ok bool) {
	p.w.Helper()
	sent = time.Now()
	st = p.join(name, c)
	if st.State != lease.Held && !over(sent, c.TTL) {
		p.w.Fatalf("join %q: %v, want held; %s", name, st.State, p.describe(name))
	}
	return st, sent, st.State == lease.Held
}

// over reports whether a lease requested at sent may have expired.
func over(sent time.Time, duration time.Duration) bool {
	return time.Since(sent) >= duration-tolerance(duration)
}

// endsNotBefore checks that an expiry that was just observed was not early.
func (w *fixture) endsNotBefore(sent time.Time, duration time.Duration, what string) {
	w.Helper()
	if !over(sent, duration) {
		w.Errorf("%s of %v expired after %v", what, duration, time.Since(sent))
	}
}

// queues joins and expects to wait.
func (p *process) queues(name string, c lease.Claim) lease.Standing {
	p.w.Helper()
	return p.joins(name, c, lease.Waiting)
}

func (p *process) leaveWithSeal(name string, c lease.Claim, s lease.Seal) lease.Standing {
	p.w.Helper()
	ctx, cancel := p.call()
	defer cancel()
	st, err := p.Leave(ctx, name, c.ID, 0, s)
	if err != nil {
		p.w.Fatalf("leave %q: %v", name, err)
	}
	return st
}

func (p *process) leaves(name string, c lease.Claim, want lease.State) lease.Standing {
	p.w.Helper()
	st := p.leaveWithSeal(name, c, lease.Seal{})
	if st.State != want {
		p.w.Fatalf("leave %q: %v, want %v; %s", name, st.State, want, p.describe(name))
	}
	return st
}

func (p *process) renew(name string, c lease.Claim, ticket uint64, ttl time.Duration) lease.Standing {
	p.w.Helper()
	return p.raise(name, c, ticket, ttl, 0)
}

func (p *process) raise(name string, c lease.Claim, ticket uint64, ttl time.Duration, fence uint64) lease.Standing {
	p.w.Helper()
	out := p.renewAll(ref(name, c, ticket, ttl, fence))
	if out[0].Err != nil {
		p.w.Fatalf("renew %q: %v", name, out[0].Err)
	}
	return out[0].Standing
}

func ref(name string, c lease.Claim, ticket uint64, ttl time.Duration, fence uint64) driver.Ref {
	return driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: ticket, Owner: c.Owner}, TTL: ttl, Fence: fence}
}

func (p *process) renewAll(refs ...driver.Ref) []driver.Outcome {
	p.w.Helper()
	ctx, cancel := p.call()
	defer cancel()
	out := p.Renew(ctx, refs)
	if len(out) != len(refs) {
		p.w.Fatalf("%d outcomes for %d renewals", len(out), len(refs))
	}
	return out
}

// awaits waits until want accepts the claim's standing. st is its last known standing.
func (p *process) awaits(name string, c lease.Claim, st lease.Standing, want func(lease.Standing) bool, what string) lease.Standing {
	p.w.Helper()
	limit := hangTimeout
	if !p.w.features.FIFO {
		limit *= 4 // the order is random, so a waiter may be passed over for a while
	}
	ctx, cancel := context.WithTimeout(p.w.Context(), limit)
	defer cancel()
	for {
		next, err := p.Wait(ctx, name, c.ID, st.Rev)
		if err != nil {
			p.w.Fatalf("wait %q for %s: %v; it was %v; %s", name, what, err, st.State, p.describe(name))
		}
		st = next
		if want(st) {
			return st
		}
		// Any other state is final, and Wait may return it immediately on every call.
		if st.State != lease.Waiting {
			p.w.Fatalf("wait %q for %s: it is %v; %s", name, what, st.State, p.describe(name))
		}
	}
}

// granted waits for the lock and then renews it for the full TTL, as a Locker does.
func (p *process) granted(name string, c lease.Claim, st lease.Standing) lease.Standing {
	p.w.Helper()
	got := p.awaits(name, c, st, func(st lease.Standing) bool { return st.State == lease.Held }, "the lock")
	p.w.sameTicket(st, got)
	if got.Lease <= 0 || got.Lease > c.TTL {
		p.w.Errorf("granted for %v with a TTL of %v", got.Lease, c.TTL)
	}
	if sure := p.renew(name, c, got.Ticket, c.TTL); sure.State != lease.Held {
		p.w.Fatalf("Renew of the grant of %q returned %v; %s", name, sure.State, p.describe(name))
	}
	return got
}

// sameTicket checks that a waiter's ticket becomes its fence. Without a queue, a claim gets its
// ticket only when it is granted.
func (w *fixture) sameTicket(queued, granted lease.Standing) {
	w.Helper()
	if w.features.FIFO {
		if granted.Ticket != queued.Ticket {
			w.Errorf("granted with ticket %d, queued with %d", granted.Ticket, queued.Ticket)
		}
		return
	}
	waitedWithTicket := queued.State == lease.Waiting && queued.Ticket != 0
	if waitedWithTicket || granted.Ticket == 0 {
		w.Errorf("granted with ticket %d after waiting with %d in a store without a queue", granted.Ticket, queued.Ticket)
	}
}

func (p *process) inspect(name string) lease.Queue {
	p.w.Helper()
	ctx, cancel := p.call()
	defer cancel()
	q, err := p.Inspect(ctx, name)
	if err != nil {
		p.w.Fatalf("inspect %q: %v", name, err)
	}
	return q
}

// checkQueue checks the holders and, if the store has a queue, the waiters.
func (p *process) checkQueue(name string, holders, waiters []lease.Claim) {
	p.w.Helper()
	if !p.w.features.FIFO {
		waiters = nil
	}
	q := p.inspect(name)
	if got, want := formatQueue(q.Holders(), q.Waiters()), formatClaims(holders, waiters); got != want {
		p.w.Fatalf("%q has %s, want %s", name, got, want)
	}
}

func claims(cs ...lease.Claim) []lease.Claim { return cs }

func formatClaims(holders, waiters []lease.Claim) string {
	entries := func(cs []lease.Claim) (es []lease.Entry) {
		for _, c := range cs {
			es = append(es, lease.Entry{Claim: c})
		}
		return es
	}
	return formatQueue(entries(holders), entries(waiters))
}

func formatQueue(holders, waiters []lease.Entry) string {
	ids := func(es []lease.Entry) []string {
		out := []string{}
		for _, e := range es {
			out = append(out, e.ID[:min(len(e.ID), 6)])
		}
		return out
	}
	return fmt.Sprintf("holders %v, waiters %v", ids(holders), ids(waiters))
}

// describe formats a lock's state for a failure message. It never fails the test.
func (p *process) describe(name string) string {
	ctx, cancel := p.call()
	defer cancel()
	q, err := p.Inspect(ctx, name)
	if err != nil {
		return fmt.Sprintf("inspect: %v", err)
	}
	text := formatQueue(q.Holders(), q.Waiters())
	if s := q.Seal(); s.Closed() {
		text += fmt.Sprintf(", sealed for %v", s.For)
	}
	return text
}

// refused checks that err reports an unsupported request.
func (w *fixture) refused(err error, what string) {
	w.Helper()
	var fault *driver.Fault
	if !errors.As(err, &fault) || fault.Kind != driver.Refused {
		w.Errorf("%s: error %v, want a *driver.Fault of kind Refused", what, err)
	}
}
