package drivertest

import (
	"fmt"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

var expiryCases = []testCase{
	{file: "expiry", title: "a lease expires after its TTL", run: lasts},
	{file: "expiry", title: "renewals extend a lease", run: renewalsLast},
	{file: "expiry", title: "nothing shortens a lease", run: nothingShortens},
	{file: "expiry", title: "a renewal revives nothing", run: revivesNothing},
	{file: "expiry", title: "an expired claim rejoins with a new ticket and cannot renew the old one", run: rejoinAfterExpiry},
	{file: "expiry", title: "a late release does not affect the next holder", run: lateLeave},
	{file: "expiry", title: "a TTL below the minimum is rejected", run: belowMinTTL},
	{file: "expiry", title: "a batch renewal returns an outcome for each claim", run: renewsMany},
	{file: "expiry", title: "another process can resume a hold", run: resumeElsewhere},
	{file: "expiry", title: "waiters expire unless they are renewed", run: waitersExpire,
		needs: func(f driver.Features) bool { return f.WaitersExpire }},
	{file: "expiry", title: "waiting claims that do not expire keep their place", run: waitersStay,
		needs: func(f driver.Features) bool { return !f.WaitersExpire }},
}

// untilFree polls until a new claim acquires the lock.
func (p *process) untilFree(name string) {
	p.w.Helper()
	c := p.w.claim(noWait)
	p.w.eventually(func() error {
		if st := p.join(name, c); st.State != lease.Held {
			return fmt.Errorf("a new claim on %q is %v", name, st.State)
		}
		return nil
	})
}

func lasts(w *fixture) {
	w.withShortTTL(w.short, func(duration time.Duration) bool {
		a, b := w.process(), w.process()
		_, sent, ok := a.holdsUntil(w.name(), w.claim(ttl(duration)))
		b.untilFree(w.name())
		w.endsNotBefore(sent, duration, "a lease")
		return ok
	})
}

func renewalsLast(w *fixture) {
	w.withShortTTL(w.short, func(duration time.Duration) bool {
		a, b := w.process(), w.process()
		mine := w.claim(ttl(duration))
		held, sent, ok := a.holdsUntil(w.name(), mine)
		for range 4 {
			if !ok {
				return false
			}
			elapsed.Pause(w.Context(), duration/2)
			renewed := time.Now()
			st := a.renew(w.name(), mine, held.Ticket, duration)
			ok = st.State != lease.Gone || !over(sent, duration)
			if !ok {
				return false
			}
			if st.State != lease.Held || st.Ticket != held.Ticket || st.Lease <= 0 {
				w.Fatalf("Renew returned %v with ticket %d for %v", st.State, st.Ticket, st.Lease)
			}
			sent = renewed
		}
		b.untilFree(w.name())
		w.endsNotBefore(sent, duration, "a renewed lease")
		return true
	})
}

func nothingShortens(w *fixture) {
	a := w.process()
	mine := w.claim()
	held := a.holds(w.name(), mine)
	left := func() time.Duration {
		q := a.inspect(w.name())
		if hs := q.Holders(); len(hs) == 1 && hs[0].ID == mine.ID {
			return hs[0].Expires.Sub(q.Now)
		}
		w.Fatalf("the holder is lost; %s", a.describe(w.name()))
		return 0
	}
	const least = long / 2
	if st := a.renew(w.name(), mine, held.Ticket, w.short); st.State != lease.Held || st.Lease < least {
		w.Errorf("a lease of %v, renewed for %v, is %v for %v", long, w.short, st.State, st.Lease)
	}
	if d := left(); d < least {
		w.Errorf("a lease of %v has %v left after a renewal for %v", long, d, w.short)
	}
	again := mine
	again.TTL = w.short
	if st := a.holds(w.name(), again); st.Lease < least {
		w.Errorf("a lease of %v, joined again for %v, is held for %v", long, w.short, st.Lease)
	}
	if d := left(); d < least {
		w.Errorf("a lease of %v has %v left after a join for %v", long, d, w.short)
	}
	longer := mine
	longer.TTL = 2 * long
	if st := a.holds(w.name(), longer); st.Lease < long+least {
		w.Errorf("joined again for %v, held for %v", longer.TTL, st.Lease)
	}
	if st := a.renew(w.name(), mine, held.Ticket, 3*long); st.Lease < 2*long+least {
		w.Errorf("renewed for %v, held for %v", 3*long, st.Lease)
	}
}

// awaitEmpty waits until the lock has no claims.
func (p *process) awaitEmpty(name string) {
	p.w.Helper()
	p.w.eventually(func() error {
		if q := p.inspect(name); len(q.Claims) > 0 {
			return fmt.Errorf("%q has %s", name, formatQueue(q.Holders(), q.Waiters()))
		}
		return nil
	})
}

func revivesNothing(w *fixture) {
	a := w.process()
	w.withShortTTL(w.short, func(duration time.Duration) bool {
		mine := w.claim(ttl(duration))
		held, _, ok := a.holdsUntil(w.name(), mine)
		a.awaitEmpty(w.name())
		for range 2 {
			if st := a.renew(w.name(), mine, held.Ticket, long); st.State != lease.Gone {
				w.Errorf("Renew of an expired claim returned %v", st.State)
			}
			a.checkQueue(w.name(), nil, nil)
		}
		return ok
	})
	// A released claim and an unknown claim.
	again := w.claim()
	held := a.holds(w.name(), again)
	a.leaves(w.name(), again, lease.Held)
	for _, c := range []lease.Claim{again, w.claim()} {
		if st := a.renew(w.name(), c, held.Ticket, long); st.State != lease.Gone {
			w.Errorf("Renew of an absent claim returned %v", st.State)
		}
		a.checkQueue(w.name(), nil, nil)
	}
}

func rejoinAfterExpiry(w *fixture) {
	a, b := w.process(), w.process()
	mine, lost := a.expiredClaim()
	again := a.holds(w.name(), mine)
	if again.Ticket <= lost.Ticket {
		w.Errorf("expired with ticket %d, rejoined with %d", lost.Ticket, again.Ticket)
	}
	if st := a.renew(w.name(), mine, lost.Ticket, 3*long); st.State != lease.Gone {
		w.Errorf("Renew with an expired ticket returned %v", st.State)
	}
	q := a.inspect(w.name())
	if hs := q.Holders(); len(hs) != 1 || hs[0].Expires.Sub(q.Now) > 2*long {
		w.Errorf("the old ticket extended the lease: %+v at %v", hs, q.Now)
	}
	a.leaves(w.name(), mine, lease.Held)
	b.holds(w.name(), w.claim())
	if st := a.renew(w.name(), mine, again.Ticket, long); st.State != lease.Gone {
		w.Errorf("Renew after another claim acquired the lock returned %v", st.State)
	}
}

// expiredClaim returns a claim that held the test's lock until it expired, with its TTL reset to
// long.
func (p *process) expiredClaim() (c lease.Claim, held lease.Standing) {
	p.w.Helper()
	p.w.withShortTTL(p.w.short, func(duration time.Duration) (ok bool) {
		c = p.w.claim(ttl(duration))
		held, _, ok = p.holdsUntil(p.w.name(), c)
		p.awaitEmpty(p.w.name())
		return ok
	})
	c.TTL = long
	return c, held
}

func lateLeave(w *fixture) {
	a, b := w.process(), w.process()
	mine, held := a.expiredClaim()
	other := w.claim()
	b.holds(w.name(), other)
	out := a.renew(w.name(), mine, held.Ticket, long)
	if out.State != lease.Gone || out.Holder == nil || out.Holder.ID != other.ID {
		w.Errorf("a late Renew returned %v with holder %v, want gone with holder %s", out.State, out.Holder, other.ID)
	}
	a.leaves(w.name(), mine, lease.Gone)
	a.checkQueue(w.name(), claims(other), nil)
	b.holds(w.name(), other)
}

func belowMinTTL(w *fixture) {
	a := w.process()
	for _, d := range []time.Duration{w.features.MinTTL - 1, w.features.MinTTL / 2, 1} {
		c := w.claim(ttl(d))
		ctx, cancel := a.call()
		defer cancel()
		_, err := a.Join(ctx, w.name(), c)
		w.refused(err, fmt.Sprintf("join for %v", d))
		a.checkQueue(w.name(), nil, nil)
	}
	w.withShortTTL(w.features.MinTTL, func(duration time.Duration) bool {
		_, _, ok := a.holdsUntil(w.name()+"/shortest", w.claim(ttl(duration)))
		return ok
	})
	// A renewal below the minimum TTL is either rejected or harmless.
	mine := w.claim()
	held := a.holds(w.name(), mine)
	out := a.renewAll(ref(w.name(), mine, held.Ticket, w.features.MinTTL-1, 0))[0]
	if out.Err == nil && (out.State != lease.Held || out.Lease < long/2) {
		w.Errorf("Renew below the minimum TTL returned %v for %v", out.State, out.Lease)
	}
	if out.Err != nil {
		w.refused(out.Err, "renewal below the minimum TTL")
	}
	a.checkQueue(w.name(), claims(mine), nil)
}

const anyState = lease.State(255)

func renewsMany(w *fixture) {
	a, b := w.process(), w.process()
	var refs []driver.Ref
	var want []lease.State
	waiting := lease.Waiting
	if !w.features.WaitersExpire {
		waiting = anyState // unspecified, because such waiters need no renewal
	}
	for i := range 40 {
		name := fmt.Sprintf("%s/%d", w.name(), i)
		mine, other := w.claim(), w.claim()
		held := a.holds(name, mine)
		waits := b.queues(name, other)
		for _, r := range []struct {
			ref  driver.Ref
			want lease.State
		}{
			{ref(name, mine, held.Ticket, long, 0), lease.Held},
			{ref(name, w.claim(), held.Ticket, long, 0), lease.Gone},
			{ref(name, mine, held.Ticket-1, long, 0), lease.Gone},
			{ref(name+"/free", mine, held.Ticket, long, 0), lease.Gone},
			{ref(name, other, waits.Ticket, long, 0), waiting},
			{ref(name, other, held.Ticket, long, 0), lease.Gone},
		} {
			refs, want = append(refs, r.ref), append(want, r.want)
		}
	}
	w.rand.Shuffle(len(refs), func(i, j int) {
		refs[i], refs[j] = refs[j], refs[i]
		want[i], want[j] = want[j], want[i]
	})
	for range 3 { // more than a thousand in one call
		refs, want = append(refs, refs...), append(want, want...)
	}
	for i, out := range a.renewAll(refs...) {
		wrongState := out.State != want[i] && want[i] != anyState
		notExtended := out.State == lease.Held && out.Lease < long/2
		if out.Err != nil || wrongState || notExtended {
			w.Fatalf("outcome %d of %d is %v for %v, error %v, want %v", i, len(refs), out.State, out.Lease, out.Err, want[i])
		}
	}
	if out := a.renewAll(); len(out) != 0 {
		w.Errorf("%d outcomes for an empty batch", len(out))
	}
}

func resumeElsewhere(w *fixture) {
	a, b, c := w.process(), w.process(), w.process()
	mine, other := w.claim(), w.claim()
	held := a.holds(w.name(), mine)
	waits := c.queues(w.name(), other)
	if st := b.renew(w.name(), mine, held.Ticket, long); st.State != lease.Held || st.Ticket != held.Ticket {
		w.Errorf("Renew in another process returned %v with ticket %d, want held with %d", st.State, st.Ticket, held.Ticket)
	}
	c.grantedAfter(func() { b.leaves(w.name(), mine, lease.Held) }, w.name(), other, waits)
	a.leaves(w.name(), mine, lease.Gone)
}

func waitersExpire(w *fixture) {
	w.withShortTTL(w.short, func(duration time.Duration) bool {
		a, b := w.process(), w.process()
		holder, silent, renewed := w.claim(), w.claim(ttl(duration)), w.claim(ttl(duration))
		a.holds(w.name(), holder)
		lost := b.queues(w.name(), silent)
		sent := time.Now()
		st := b.queues(w.name(), renewed)
		for range 4 {
			elapsed.Pause(w.Context(), duration/3)
			at := time.Now()
			out := b.renew(w.name(), renewed, st.Ticket, duration)
			if out.State == lease.Gone && over(sent, duration) {
				return false
			}
			if out.State != lease.Waiting || out.Ticket != st.Ticket {
				w.Fatalf("Renew of a waiter returned %v with ticket %d, want waiting with %d", out.State, out.Ticket, st.Ticket)
			}
			sent = at
		}
		gone := func(st lease.Standing) bool { return st.State == lease.Gone }
		b.awaits(w.name(), silent, lost, gone, "expiry")
		b.awaits(w.name(), renewed, st, gone, "expiry")
		w.endsNotBefore(sent, duration, "a waiting claim's renewed lease")
		silent.TTL = long
		if again := b.queues(w.name(), silent); w.features.FIFO && again.Ticket <= st.Ticket { // without a queue, waiters have no tickets
			w.Errorf("expired with ticket %d and rejoined with %d, want more than %d", lost.Ticket, again.Ticket, st.Ticket)
		}
		return true
	})
}

func waitersStay(w *fixture) {
	a, b := w.process(), w.process()
	holder, other := w.claim(), w.claim(ttl(w.short))
	a.holds(w.name(), holder)
	st := b.queues(w.name(), other)
	elapsed.Pause(w.Context(), 2*w.short)
	ctx, cancel := b.call()
	defer cancel()
	if now, err := b.Wait(ctx, w.name(), other.ID, 0); err != nil || now.State != lease.Waiting {
		w.Fatalf("%v after its TTL the waiter is %v, error %v", w.short, now.State, err)
	}
	other.TTL = long // otherwise the grant could expire before it is observed
	if again := b.queues(w.name(), other); again.Ticket != st.Ticket {
		w.Errorf("the waiter has ticket %d, want %d", again.Ticket, st.Ticket)
	}
	a.leaves(w.name(), holder, lease.Held)
	b.granted(w.name(), other, st)
}
