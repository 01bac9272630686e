package drivertest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

var sealCases = []testCase{
	{file: "seal", title: "a seal blocks grants until it expires", run: sealCloses, needs: seals},
	{file: "seal", title: "a SealFail claim is not queued on a sealed lock", run: sealFails, needs: seals},
	{file: "seal", title: "a seal is reported for as long as it blocks grants", run: sealReportedToItsEnd, needs: seals},
	{file: "seal", title: "waiters are notified of a seal and keep their positions", run: sealNotifiesWaiters, needs: seals},
	{file: "seal", title: "a seal's value is preserved", run: sealValue, needs: seals},
	{file: "seal", title: "only a holder can seal", run: onlyHoldersSeal, needs: seals},
	{file: "seal", title: "a repeated leave neither removes nor extends a seal", run: sealReplayed, needs: seals},
	{file: "seal", title: "a broken hold is sealed until its holder acknowledges", run: brokenHolderAcks, needs: seals},
	{file: "seal", title: "a broken holder's seal only acknowledges the break", run: brokenHolderSeals, needs: seals},
	{file: "seal", title: "an acknowledged takeover is sealed for the operator's duration", run: sealFollows, needs: seals},
	{file: "seal", title: "a broken hold is sealed until its lease expires", run: brokenHolderSilent, needs: seals},
	{file: "seal", title: "one acknowledgement of two breaks does not unseal the lock", run: oneOfTwoBrokenAcks, needs: sealsShares},
	{file: "seal", title: "the holder of a broken hold is told by whom and why", run: brokenHolderNotified, needs: notifiesBreaks},
	{file: "seal", title: "an immediate break writes no seal", run: immediateBreak, needs: seals},
	{file: "seal", title: "breaking a waiter writes no seal", run: brokenWaiter, needs: seals},
	{file: "seal", title: "a sealed name is listed until its seal ends", run: sealedListed, needs: seals},
	{file: "seal", title: "a store without seals rejects them", run: sealRefused, needs: func(f driver.Features) bool { return !f.Seal }},
}

func sealCloses(w *fixture) {
	a, b := w.process(), w.process()
	mine, early, other := w.claim(), w.claim(), w.claim()
	a.holds(w.name(), mine)
	if st := a.leaveWithSeal(w.name(), mine, lease.Seal{For: long, Value: "done"}); st.State != lease.Held {
		w.Fatalf("Leave of the holder returned %v", st.State)
	}
	if q := a.inspect(w.name()); len(q.Claims) != 0 || q.Seal().Value != "done" || q.Seal().For <= 0 || q.Seal().For > long {
		w.Errorf("sealed for %v with %q: Inspect returned %d claims, a seal for %v with %q", long, "done", len(q.Claims), q.Seal().For, q.Seal().Value)
	}
	st := b.queues(w.name(), other)
	if st.Seal.Value != "done" || st.Seal.For <= 0 || st.Seal.For > long {
		w.Errorf("joined a sealed name: the seal is for %v with %q", st.Seal.For, st.Seal.Value)
	}

	brief := w.name() + "/brief"
	a.holds(brief, mine)
	waits := b.queues(brief, early)
	sent := time.Now()
	a.leaveWithSeal(brief, mine, lease.Seal{For: w.short, Value: "done"})
	b.granted(brief, early, waits)
	w.endsNotBefore(sent, w.short, "a seal")
	if q := a.inspect(brief); q.Seal().Closed() {
		w.Errorf("the seal still lasts for %v when the lock is held again", q.Seal().For)
	}
}

func sealFails(w *fixture) {
	a, b := w.process(), w.process()
	mine := w.claim()
	a.holds(w.name(), mine)
	a.leaveWithSeal(w.name(), mine, lease.Seal{For: long, Value: "done"})
	for _, c := range []lease.Claim{w.claim(sealFail), w.claim(noWait), w.claim(noWait, sealFail)} {
		st := b.joins(w.name(), c, lease.Busy)
		if st.Seal.Value != "done" || st.Seal.For <= 0 || st.Seal.For > long || st.Holder != nil {
			w.Errorf("busy with a seal for %v with %q and holder %v", st.Seal.For, st.Seal.Value, st.Holder)
		}
	}
	a.checkQueue(w.name(), nil, nil)
}

// A caller that is refused without a seal or a holder neither gets the seal's value nor waits.
func sealReportedToItsEnd(w *fixture) {
	const shortestPause = 100 * time.Microsecond
	a, b := w.process(), w.process()
	mine := w.claim()
	a.holds(w.name(), mine)
	a.leaveWithSeal(w.name(), mine, lease.Seal{For: w.short, Value: "done"})
	for end := time.Now().Add(w.short + hangTimeout); ; {
		overdue := time.Now().After(end)
		st := b.join(w.name(), w.claim(noWait, sealFail))
		if st.State == lease.Held {
			return
		}
		if !st.Seal.Closed() && st.Holder == nil {
			w.Fatalf("Join returned %v with neither a seal nor a holder", st.State)
		}
		if overdue {
			w.Fatalf("a seal for %v has not ended; %s", w.short, b.describe(w.name()))
		}
		elapsed.Pause(w.Context(), max(st.Seal.For/2, shortestPause))
	}
}

func sealNotifiesWaiters(w *fixture) {
	a, b, c := w.process(), w.process(), w.process()
	mine, first, second := w.claim(), w.claim(), w.claim(sealFail)
	a.holds(w.name(), mine)
	sts := []lease.Standing{b.queues(w.name(), first), c.queues(w.name(), second)}
	sealed := func(st lease.Standing) bool { return st.State == lease.Waiting && st.Seal.Closed() }
	all(
		func() { sts[0] = b.awaits(w.name(), first, sts[0], sealed, "the seal") },
		func() { sts[1] = c.awaits(w.name(), second, sts[1], sealed, "the seal") },
		func() {
			elapsed.Pause(w.Context(), 30*time.Millisecond)
			a.leaveWithSeal(w.name(), mine, lease.Seal{For: long, Value: "v"})
		},
	)
	for _, st := range sts {
		if st.Seal.Value != "v" || st.Seal.For > long {
			w.Errorf("notified of a seal for %v with %q", st.Seal.For, st.Seal.Value)
		}
	}
	a.checkQueue(w.name(), nil, claims(first, second))
	c.leaves(w.name(), second, lease.Waiting)
	if st := b.queues(w.name(), first); st.Ticket != sts[0].Ticket {
		w.Errorf("the waiter has ticket %d, want %d as before the seal", st.Ticket, sts[0].Ticket)
	}
}

func sealValue(w *fixture) {
	a, b := w.process(), w.process()
	var every strings.Builder
	for i := range 256 {
		every.WriteByte(byte(i))
	}
	for i, value := range []string{"", "ü→🔒", "a\nb\x00c", every.String(), strings.Repeat("x", lease.MaxSealValue)} {
		name := fmt.Sprintf("%s/%d", w.name(), i)
		mine := w.claim()
		a.holds(name, mine)
		a.leaveWithSeal(name, mine, lease.Seal{For: long, Value: value})
		if st := b.joins(name, w.claim(sealFail), lease.Busy); st.Seal.Value != value || !st.Seal.Closed() {
			w.Errorf("sealed with %q for %v, found %q for %v", value, long, st.Seal.Value, st.Seal.For)
		}
		if q := b.inspect(name); q.Seal().Value != value {
			w.Errorf("sealed with %q, Inspect returned %q", value, q.Seal().Value)
		}
	}
}

// A sealed lock has no holder, so a store's index of held names may no longer contain it.
func sealedListed(w *fixture) {
	a, b, operator := w.process(), w.process(), w.process()
	names := []string{w.name() + "/broken", w.name() + "/left", w.name() + "/short"}
	broken, left, brief := w.claim(), w.claim(), w.claim()
	a.holds(names[0], broken)
	a.holds(names[1], left)
	a.holds(names[2], brief)
	operator.leaveWithSeal(names[0], broken, lease.Seal{For: long, Victim: broken.ID, By: "ops"})
	a.leaveWithSeal(names[1], left, lease.Seal{For: long, Value: "done"})
	sent := time.Now()
	a.leaveWithSeal(names[2], brief, lease.Seal{For: 3 * w.short, Value: "done"})
	if listed := b.list(w.name()); !over(sent, 3*w.short) && !slices.Contains(listed, names[2]) {
		w.Errorf("a name that is sealed for %v is not listed", 3*w.short)
	}
	b.awaitNames(w.name(), names[:2]...)
	elapsed.Pause(w.Context(), time.Second) // long enough for the index to drop released names
	b.awaitNames(w.name(), names[:2]...)
	a.leaves(names[0], broken, lease.Gone) // acknowledges the break
	b.awaitNames(w.name(), names[1])
}

func onlyHoldersSeal(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	b.queues(w.name(), other)
	b.leaveWithSeal(w.name(), other, lease.Seal{For: long, Value: "waiter"})
	b.leaveWithSeal(w.name(), w.claim(), lease.Seal{For: long, Value: "stranger"})
	if s := a.inspect(w.name()); s.Seal().Closed() {
		w.Errorf("sealed with %q by a claim that was not held", s.Seal().Value)
	}
	a.leaves(w.name(), mine, lease.Held)
	b.leaveWithSeal(w.name(), w.claim(), lease.Seal{For: long, Value: "stranger"})
	b.holds(w.name(), w.claim(noWait))
}

func sealReplayed(w *fixture) {
	a := w.process()
	mine := w.claim()
	a.holds(w.name(), mine)
	a.leaveWithSeal(w.name(), mine, lease.Seal{For: long, Value: "v"})
	a.leaveWithSeal(w.name(), mine, lease.Seal{For: 3 * long, Value: "w"})
	a.leaveWithSeal(w.name(), mine, lease.Seal{})
	q := a.inspect(w.name())
	if s := q.Seal(); s.Value != "v" || s.For <= long/2 || s.For > long {
		w.Errorf("sealed for %v with %q, after more leaves for %v with %q", long, "v", s.For, s.Value)
	}
}

// broken sets up a lock with a broken holder and one waiter. The operator does not know the
// remaining lease, so the store must determine how long the seal lasts.
func (w *fixture) broken() (victim, other *process, mine, waits lease.Claim, held, queued lease.Standing) {
	w.Helper()
	victim, other, operator := w.process(), w.process(), w.process()
	mine, waits = w.claim(), w.claim()
	held = victim.holds(w.name(), mine)
	queued = other.queues(w.name(), waits)
	by := lease.Seal{For: 1, Victim: mine.ID, By: "ops@web-1", Reason: "it hangs: ü\n\"quote\""}
	if st := operator.leaveWithSeal(w.name(), mine, by); st.State != lease.Held {
		w.Fatalf("the break returned %v", st.State)
	}
	operator.leaveWithSeal(w.name(), mine, by) // repeated as after a lost reply
	return victim, other, mine, waits, held, queued
}

func brokenHolderAcks(w *fixture) {
	victim, other, mine, waits, held, queued := w.broken()
	other.checkQueue(w.name(), nil, claims(waits))
	other.queues(w.name(), waits)
	other.joins(w.name(), w.claim(noWait), lease.Busy)

	st := victim.renew(w.name(), mine, held.Ticket, long)
	if st.State != lease.Gone || st.Seal.Victim != mine.ID || st.Seal.By != "ops@web-1" || st.Seal.Reason != "it hangs: ü\n\"quote\"" {
		w.Errorf("the broken holder renews: %v, broken by %q: %q (victim %s)", st.State, st.Seal.By, st.Seal.Reason, st.Seal.Victim)
	}
	other.grantedAfter(func() {
		if st := victim.leaves(w.name(), mine, lease.Gone); st.Seal.Victim != mine.ID || st.Seal.By != "ops@web-1" {
			w.Errorf("the broken holder leaves, broken by %q (victim %s)", st.Seal.By, st.Seal.Victim)
		}
	}, w.name(), waits, queued)
}

func brokenHolderSeals(w *fixture) {
	victim, other, mine, waits, _, queued := w.broken()
	other.grantedAfter(func() {
		if st := victim.leaveWithSeal(w.name(), mine, lease.Seal{For: long, Value: "done", Victim: lease.NewID()}); st.State != lease.Gone || st.Seal.By != "ops@web-1" {
			w.Errorf("the broken holder seals: %v, broken by %q", st.State, st.Seal.By)
		}
	}, w.name(), waits, queued)
}

// sealFollows tests a takeover. The seal's Victim is a separate key, so the holder's own leave does
// not end it. A client that knows that the holder has stopped uses the key.
func sealFollows(w *fixture) {
	a, b, operator := w.process(), w.process(), w.process()
	for i, duration := range []time.Duration{long, w.short} {
		name := fmt.Sprintf("%s/%d", w.name(), i)
		mine, waits, key := w.claim(), w.claim(), lease.Claim{ID: lease.NewID()}
		a.holds(name, mine)
		by := lease.Seal{For: 6 * long, Victim: key.ID, By: "ops@web-1", Reason: "it hangs", Value: "at work"}
		operator.leaveWithSeal(name, mine, by)
		queued := b.queues(name, waits)
		sent := time.Now()
		by.For, by.Value = duration, "stopped"
		if st := a.leaveWithSeal(name, key, by); st.State != lease.Gone || st.Seal.Value != "at work" {
			w.Errorf("Leave with the key returned %v and the seal %+v", st.State, st.Seal)
		}
		if duration == w.short {
			b.granted(name, waits, queued)
			w.endsNotBefore(sent, duration, "the operator's seal")
			a.leaveWithSeal(name, key, by) // a late duplicate must not seal again
			if q := a.inspect(name); q.Seal().Closed() {
				w.Errorf("an expired seal was restored: %+v", q.Seal())
			}
			continue
		}
		by.For = 3 * long
		a.leaveWithSeal(name, key, by)
		if q := a.inspect(name); q.Seal().Value != "stopped" || q.Seal().By != by.By || q.Seal().For > long || q.Seal().For < long/2 {
			w.Errorf("a seal for %v became %+v after a repeated, longer request", long, q.Seal())
		}
		operator.leaves(name, key, lease.Gone)
		b.granted(name, waits, queued)
	}

	// A second operator breaks the same hold, whose holder may still be running.
	name, mine := w.name()+"/late", w.claim()
	a.holds(name, mine)
	operator.leaveWithSeal(name, mine, lease.Seal{For: 1, Victim: mine.ID, By: "ops@web-1", Reason: "it hangs"})
	operator.leaveWithSeal(name, mine, lease.Seal{For: w.short, Victim: lease.NewID(), By: "ops@web-2", Reason: "mine", Value: "late"})
	q := a.inspect(name)
	if s := q.Seal(); s.Victim != mine.ID || s.By != "ops@web-1" || s.For < long/2 {
		w.Errorf("broken again by another operator: the seal is %+v", s)
	}
}

func brokenHolderSilent(w *fixture) {
	w.withShortTTL(w.short, func(duration time.Duration) bool {
		a, b, operator := w.process(), w.process(), w.process()
		mine, waits := w.claim(ttl(duration)), w.claim()
		_, sent, held := a.holdsUntil(w.name(), mine)
		st := operator.leaveWithSeal(w.name(), mine, lease.Seal{For: 1, Victim: mine.ID, By: "ops@web-1", Reason: "it hangs"})
		queued := b.join(w.name(), waits)
		if queued.State == lease.Waiting {
			b.granted(w.name(), waits, queued)
		}
		w.endsNotBefore(sent, duration, "a broken hold's lease")
		return held && st.State == lease.Held && queued.State == lease.Waiting
	})
}

func sealsShares(f driver.Features) bool { return f.Seal && slices.Contains(f.Modes, lease.Shared) }

// An operator breaks two readers. One stops immediately, but the other may still be running. Either
// may have the longer lease.
func oneOfTwoBrokenAcks(w *fixture) {
	for i, first := range []time.Duration{2 * long, long} {
		name := fmt.Sprintf("%s/%d", w.name(), i)
		a, b, operator := w.process(), w.process(), w.process()
		silent, answers := w.claim(shared, ttl(first)), w.claim(shared, ttl(3*long-first))
		a.holds(name, silent)
		b.holds(name, answers)
		for _, c := range []lease.Claim{silent, answers} {
			operator.leaveWithSeal(name, c, lease.Seal{For: c.TTL, Victim: c.ID, By: "ops@web-1", Reason: "room"})
		}
		b.leaves(name, answers, lease.Gone)
		st := b.joins(name, w.claim(noWait), lease.Busy)
		if s := st.Seal; s.For <= long || s.By != "ops@web-1" || !lease.Broke(s.Victim, silent.ID) || !lease.Broke(s.Victim, answers.ID) {
			w.Errorf("the seal of two broken holds is %+v", s)
		}
		operator.leaves(name, lease.Claim{ID: st.Seal.Victim}, lease.Gone) // any client that reads the seal can end it
		b.holds(name, w.claim(noWait))
	}
}

func notifiesBreaks(f driver.Features) bool { return f.Seal && f.Push }

// brokenHolderNotified breaks a hold with a seal, without one (only the notice has the reason), and
// as a takeover. A store may watch only holds of some age, so each attempt holds the lock longer.
func brokenHolderNotified(w *fixture) {
	victim, operator := w.process(), w.process()
	notices := make(chan driver.Notice, 1024)
	defer victim.Notify(func(n driver.Notice) {
		if strings.HasPrefix(n.Name, w.name()) {
			notices <- n
		}
	})()
	for i, seal := range []lease.Seal{{For: long}, {}, {For: long, Victim: lease.NewID(), Value: "taken"}} {
		seal.By, seal.Reason = "ops@web-1", "it hangs: ü\n\"quote\""
		names := make(map[string]string) // lock names of this seal's attempts, by claim ID
		w.eventually(func() error {
			lasts := time.Duration(len(names)) * 250 * time.Millisecond
			name, mine := fmt.Sprintf("%s/%d/%d", w.name(), i, len(names)), w.claim()
			names[mine.ID] = name
			victim.holds(name, mine)
			elapsed.Pause(w.Context(), lasts)
			by := seal
			by.Victim = cmp.Or(seal.Victim, mine.ID)
			operator.leaveWithSeal(name, mine, by)
			for waited := time.After(lasts + 500*time.Millisecond); ; {
				select {
				case n := <-notices:
					if names[n.ID] == "" {
						continue // belongs to an earlier seal
					}
					if n.Seal == (lease.Seal{}) {
						continue // the store may have missed the break, as when its watch moves to another server
					}
					if n.Name != names[n.ID] || n.Seal.By != seal.By || n.Seal.Reason != seal.Reason {
						w.Errorf("notified that %q was broken by %q: %q", n.Name, n.Seal.By, n.Seal.Reason)
					}
					return nil
				case <-waited:
					return fmt.Errorf("the holder was not notified of the break")
				}
			}
		})
	}
}

func immediateBreak(w *fixture) {
	victim, other, operator := w.process(), w.process(), w.process()
	mine, waits := w.claim(), w.claim()
	victim.holds(w.name(), mine)
	queued := other.queues(w.name(), waits)
	other.grantedAfter(func() {
		if st := operator.leaveWithSeal(w.name(), mine, lease.Seal{Victim: mine.ID, By: "ops"}); st.State != lease.Held {
			w.Errorf("the holder was %v when it was broken", st.State)
		}
	}, w.name(), waits, queued)
	if q := operator.inspect(w.name()); q.Seal().Closed() {
		w.Errorf("sealed for %v", q.Seal().For)
	}
}

func brokenWaiter(w *fixture) {
	a, b, operator := w.process(), w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	queued := b.queues(w.name(), other)
	was := lease.Waiting
	if !w.features.FIFO {
		was = lease.Gone // the operator cannot see it
	}
	if st := operator.leaveWithSeal(w.name(), other, lease.Seal{For: long, Victim: other.ID, By: "ops"}); st.State != was {
		w.Errorf("breaking a waiter returned %v", st.State)
	}
	if !w.features.FIFO {
		b.awaits(w.name(), other, queued, func(st lease.Standing) bool { return st.State == lease.Gone }, "removal")
	}
	a.checkQueue(w.name(), claims(mine), nil)
	if st := b.renew(w.name(), other, queued.Ticket, long); st.State != lease.Gone {
		w.Errorf("Renew of the broken claim returned %v", st.State)
	}
	a.leaves(w.name(), mine, lease.Held)
	a.holds(w.name(), w.claim(noWait))
}

func sealRefused(w *fixture) {
	a := w.process()
	mine := w.claim()
	a.holds(w.name(), mine)
	ctx, cancel := a.call()
	defer cancel()
	_, err := a.Leave(ctx, w.name(), mine.ID, 0, lease.Seal{For: long})
	w.refused(err, "leave with a seal")
	a.checkQueue(w.name(), claims(mine), nil)
}
