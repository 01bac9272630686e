package drivertest

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

var waitCases = []testCase{
	{file: "wait", title: "a release wakes the next waiter", run: wokenByRelease},
	{file: "wait", title: "an expiry wakes the next waiter", run: wokenByExpiry},
	{file: "wait", title: "a withdrawal wakes the next waiter", run: wokenByWithdrawal},
	{file: "wait", title: "no change is missed between join and wait", run: noChangeMissed},
	{file: "wait", title: "Wait with an old Rev returns immediately", run: waitWithOldRev},
	{file: "wait", title: "Wait blocks until the next change", run: waitBlocks},
	{file: "wait", title: "a claim that leaves ends its wait", run: leaveEndsWait},
	{file: "wait", title: "an unknown claim is gone", run: unknownIsGone},
	{file: "wait", title: "a canceled wait keeps the claim's position", run: waitEndsWithCtx},
	{file: "wait", title: "calls fail with a canceled context", run: callsEndWithCtx},
	{file: "wait", title: "a grant is dated between its join and its response", run: grantIsDated},
	{file: "wait", title: "contending claims exclude each other and are all granted", run: contention},
}

// grantedAfter calls f while the claim waits, and returns the resulting grant.
func (p *process) grantedAfter(f func(), name string, c lease.Claim, st lease.Standing) (got lease.Standing) {
	p.w.Helper()
	all(
		func() { got = p.granted(name, c, st) },
		func() {
			elapsed.Pause(p.w.Context(), 30*time.Millisecond) // lets Wait block first; the test also passes if it does not
			f()
		},
	)
	return got
}

func wokenByRelease(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	for range 3 {
		a.holds(w.name(), mine)
		st := b.queues(w.name(), other)
		b.grantedAfter(func() { a.leaves(w.name(), mine, lease.Held) }, w.name(), other, st)
		b.leaves(w.name(), other, lease.Held)
		mine, other = w.claim(), w.claim()
	}
}

func wokenByExpiry(w *fixture) {
	w.withShortTTL(w.short, func(duration time.Duration) bool {
		a, b := w.process(), w.process()
		other := w.claim()
		_, sent, ok := a.holdsUntil(w.name(), w.claim(ttl(duration)))
		st := b.join(w.name(), other)
		ok = ok && st.State == lease.Waiting
		if ok {
			b.granted(w.name(), other, st)
		}
		w.endsNotBefore(sent, duration, "a contended lease")
		return ok
	})
}

// The next waiter withdraws before it has observed its grant.
func wokenByWithdrawal(w *fixture) {
	a, b, c := w.process(), w.process(), w.process()
	mine, next, last := w.claim(), w.claim(), w.claim()
	a.holds(w.name(), mine)
	b.queues(w.name(), next)
	st := c.queues(w.name(), last)
	c.grantedAfter(func() {
		a.leaves(w.name(), mine, lease.Held)
		b.leaveWithSeal(w.name(), next, lease.Seal{}) // the store may already have dropped it, because it is not in Wait
	}, w.name(), last, st)
}

func noChangeMissed(w *fixture) {
	a, b := w.process(), w.process()
	for range 10 {
		mine, other := w.claim(), w.claim()
		a.holds(w.name(), mine)
		st := b.queues(w.name(), other)
		a.leaves(w.name(), mine, lease.Held)
		b.granted(w.name(), other, st)
		b.leaves(w.name(), other, lease.Held)
	}
}

func waitWithOldRev(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	queued := b.queues(w.name(), other)
	ctx, cancel := b.call()
	defer cancel()
	st, err := b.Wait(ctx, w.name(), other.ID, 0)
	if err != nil {
		w.Fatalf("wait: %v", err)
	}
	if st.State != lease.Waiting || st.Ticket != queued.Ticket || st.Rev == 0 {
		w.Errorf("%v with ticket %d and Rev %d, want waiting with ticket %d", st.State, st.Ticket, st.Rev, queued.Ticket)
	}
	if st.Holder == nil || st.Holder.ID != mine.ID {
		w.Errorf("the holder is %v, want %s", st.Holder, mine.ID)
	}
}

// waitBlocks limits spurious returns from Wait, which would make the caller spin.
func waitBlocks(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	st := b.queues(w.name(), other)
	ctx, cancel := context.WithTimeout(w.Context(), 300*time.Millisecond)
	defer cancel()
	for returns := 0; ; returns++ {
		next, err := b.Wait(ctx, w.name(), other.ID, st.Rev)
		if err != nil {
			return
		}
		if returns == 20 {
			w.Fatalf("Wait returned %d times within 300 ms without a change", returns)
		}
		st = next
	}
}

func leaveEndsWait(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	st := b.queues(w.name(), other)
	all(
		func() {
			b.awaits(w.name(), other, st, func(st lease.Standing) bool { return st.State == lease.Gone }, "removal")
		},
		func() {
			elapsed.Pause(w.Context(), 30*time.Millisecond)
			b.leaves(w.name(), other, lease.Waiting)
		},
	)
}

func unknownIsGone(w *fixture) {
	a := w.process()
	ctx, cancel := a.call()
	defer cancel()
	st, err := a.Wait(ctx, w.name(), lease.NewID(), 0)
	if err != nil || st.State != lease.Gone {
		w.Errorf("%v, error %v, want gone", st.State, err)
	}
}

func waitEndsWithCtx(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	st := b.queues(w.name(), other)
	for _, begin := range []func() (context.Context, context.CancelFunc){
		func() (context.Context, context.CancelFunc) {
			return context.WithTimeout(w.Context(), 50*time.Millisecond)
		},
		func() (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(w.Context())
			time.AfterFunc(50*time.Millisecond, cancel)
			return ctx, cancel
		},
	} {
		ctx, cancel := begin()
		for ctx.Err() == nil {
			_, err := b.Wait(ctx, w.name(), other.ID, st.Rev)
			if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
				w.Errorf("Wait returned %v, want the context's error", err)
			}
			if err == nil && ctx.Err() == nil {
				elapsed.Pause(ctx, time.Millisecond) // an early return
			}
		}
		cancel()
	}
	a.checkQueue(w.name(), claims(mine), claims(other))
	if again := b.queues(w.name(), other); again.Ticket != st.Ticket {
		w.Errorf("ticket %d became %d after a canceled wait", st.Ticket, again.Ticket)
	}
	a.leaves(w.name(), mine, lease.Held)
	b.granted(w.name(), other, st)
}

func callsEndWithCtx(w *fixture) {
	a, b := w.process(), w.process()
	mine := w.claim()
	held := a.holds(w.name(), mine)
	ctx, cancel := context.WithCancel(w.Context())
	cancel()
	began := time.Now()
	if _, err := b.Join(ctx, w.name(), w.claim()); err == nil {
		w.Errorf("Join with a canceled context succeeded")
	}
	if _, err := b.Wait(ctx, w.name(), mine.ID, held.Rev); err == nil {
		w.Errorf("Wait with a canceled context succeeded")
	}
	for _, out := range b.Renew(ctx, []driver.Ref{ref(w.name(), mine, held.Ticket, mine.TTL, 0), ref(w.name(), mine, 1, mine.TTL, 0)}) {
		if out.Err == nil {
			w.Errorf("Renew with a canceled context succeeded")
		}
	}
	if _, err := b.Leave(ctx, w.name(), lease.NewID(), 0, lease.Seal{}); err == nil {
		w.Errorf("Leave with a canceled context succeeded")
	}
	if _, err := b.Inspect(ctx, w.name()); err == nil {
		w.Errorf("Inspect with a canceled context succeeded")
	}
	if took := time.Since(began); took > hangTimeout {
		w.Errorf("calls with a canceled context took %v", took)
	}
	if st := a.renew(w.name(), mine, held.Ticket, mine.TTL); st.State != lease.Held {
		w.Errorf("the holder is %v after the canceled calls", st.State)
	}
}

// grantIsDated checks Asked and Lease together: a lease must not extend more than its TTL past the
// time at which the store can have granted it. Asked is on the process's monotonic clock, so only
// differences are meaningful.
func grantIsDated(w *fixture) {
	a, b := w.process(), w.process()
	ref := w.claim()
	before := time.Now()
	first := b.holds(w.name()+"/clock", ref)
	after := time.Now()

	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	asked := time.Now()
	st := b.queues(w.name(), other)
	elapsed.Pause(w.Context(), 50*time.Millisecond)
	a.leaves(w.name(), mine, lease.Held)
	got := b.granted(w.name(), other, st)
	now := time.Now()
	// The first join was sent between before and after, which bounds the difference.
	since := got.Asked.Sub(first.Asked)
	earliest, latest := asked.Sub(after)-time.Millisecond, now.Sub(before)+time.Millisecond
	if since < earliest || since > latest {
		w.Errorf("the grant dates from %v after the first join, want %v to %v", since, earliest, latest)
	}
}

// contention runs concurrent claims that acquire, withdraw and release. It checks for overlapping
// holders and lost wake-ups.
func contention(w *fixture) {
	const rounds, each = 12, 3
	var inside, turns atomic.Int64
	var fence atomic.Uint64
	// A claim may be withdrawn at the moment of its grant.
	withdraw := func(p *process, after time.Duration) {
		c := w.claim()
		ctx, cancel := context.WithTimeout(w.Context(), after)
		if st, err := p.Join(ctx, w.name(), c); err == nil && st.State == lease.Waiting {
			_, _ = p.Wait(ctx, w.name(), c.ID, st.Rev)
		}
		cancel()
		p.leaveWithSeal(w.name(), c, lease.Seal{})
	}
	takeTurn := func(p *process) {
		c := w.claim()
		st := p.join(w.name(), c)
		if st.State == lease.Waiting {
			st = p.granted(w.name(), c, st)
		}
		if st.State != lease.Held {
			w.Fatalf("a blocking join returned %v", st.State)
		}
		if n := inside.Add(1); n != 1 {
			w.Errorf("%d concurrent holders", n)
		}
		if last := fence.Swap(st.Ticket); st.Ticket <= last {
			w.Errorf("fence %d after %d", st.Ticket, last)
		}
		turns.Add(1)
		inside.Add(-1)
		p.leaves(w.name(), c, lease.Held)
	}
	var fs []func()
	for range 3 {
		p := w.process()
		for range each {
			seed := w.rand.Uint64()
			fs = append(fs, func() {
				for i := range rounds {
					if (seed>>i)&3 == 0 {
						withdraw(p, time.Duration(seed>>32%7)*time.Millisecond)
					} else {
						takeTurn(p)
					}
				}
			})
		}
	}
	all(fs...)
	if turns.Load() == 0 {
		w.Errorf("the lock was never acquired")
	}
	w.process().checkQueue(w.name(), nil, nil)
}

// tolerance returns how much the server's clock may gain on the client's during d.
func tolerance(d time.Duration) time.Duration { return d/100 + 2*time.Millisecond }
