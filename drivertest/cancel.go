package drivertest

import (
	"fmt"

	"github.com/redlatch/redlatch/lease"
)

var cancelCases = []testCase{
	{file: "cancel", title: "a join overtaken by its own leave reports Left", run: leaveBeforeJoin},
	{file: "cancel", title: "an early leave affects only its own claim", run: earlyLeaveIsScoped},
	{file: "cancel", title: "an unobserved grant passes to the next waiter", run: unobservedGrant},
	{file: "cancel", title: "leave is idempotent", run: leaveTwice},
	{file: "cancel", title: "leave of an unknown claim affects no other claim", run: leaveOfUnknownClaim},
	{file: "cancel", title: "a join after the leave never restores the old claim", run: joinAfterLeave},
	{file: "cancel", title: "a leave with a ticket affects only that hold", run: leaveWithTicket},
	{file: "cancel", title: "withdrawing during the grant leaves nothing behind", run: giveUpAtGrant},
}

func leaveBeforeJoin(w *fixture) {
	a, b := w.process(), w.process()
	mine := w.claim()
	a.leaves(w.name(), mine, lease.Gone)
	for _, p := range []*process{a, b, a} {
		p.joins(w.name(), mine, lease.Left)
		a.checkQueue(w.name(), nil, nil)
	}
	// The same applies if the lock is held and the late join would have to wait.
	late := w.claim()
	a.leaves(w.name()+"/held", late, lease.Gone)
	mine = w.claim()
	b.holds(w.name()+"/held", mine)
	a.joins(w.name()+"/held", late, lease.Left)
	b.checkQueue(w.name()+"/held", claims(mine), nil)
}

func earlyLeaveIsScoped(w *fixture) {
	a := w.process()
	mine := w.claim()
	a.leaves(w.name(), mine, lease.Gone)
	a.holds(w.name()+"/other", mine) // the same ID on another name
	a.holds(w.name(), w.claim())     // another ID on the same name
	a.joins(w.name(), mine, lease.Left)
}

func unobservedGrant(w *fixture) {
	a, b, c := w.process(), w.process(), w.process()
	mine, next, last := w.claim(), w.claim(), w.claim()
	a.holds(w.name(), mine)
	b.queues(w.name(), next)
	st := c.queues(w.name(), last)
	a.leaves(w.name(), mine, lease.Held)
	// A store without notifications may grant the lock only when the waiter polls.
	if st := b.leaveWithSeal(w.name(), next, lease.Seal{}); st.State == lease.Waiting && w.features.FIFO && w.features.Push {
		w.Errorf("Leave of a granted claim returned %v", st.State)
	}
	c.granted(w.name(), last, st)
	a.checkQueue(w.name(), claims(last), nil)
}

func leaveTwice(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	st := b.queues(w.name(), other)
	a.leaves(w.name(), mine, lease.Held)
	a.leaves(w.name(), mine, lease.Gone)
	b.granted(w.name(), other, st)
	got := a.leaves(w.name(), mine, lease.Gone)
	if got.Holder == nil || got.Holder.ID != other.ID {
		w.Errorf("a late Leave reports holder %v, want %s", got.Holder, other.ID)
	}
	a.checkQueue(w.name(), claims(other), nil)
}

func leaveOfUnknownClaim(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	a.leaves(w.name(), w.claim(), lease.Gone)
	a.holds(w.name(), mine)
	b.queues(w.name(), other)
	b.leaves(w.name(), w.claim(), lease.Gone)
	a.checkQueue(w.name(), claims(mine), claims(other))
}

// A store need not remember released claims, but it must not restore the old hold.
func joinAfterLeave(w *fixture) {
	a := w.process()
	mine := w.claim()
	held := a.holds(w.name(), mine)
	a.leaves(w.name(), mine, lease.Held)
	switch st := a.join(w.name(), mine); {
	case st.State == lease.Left:
		a.checkQueue(w.name(), nil, nil)
	case st.State != lease.Held || st.Ticket <= held.Ticket:
		w.Errorf("released with ticket %d, then rejoined as %v with ticket %d", held.Ticket, st.State, st.Ticket)
	}
}

// A delayed duplicate of a leave with a ticket must affect no other hold and write no tombstone.
func leaveWithTicket(w *fixture) {
	a, b := w.process(), w.process()
	leave := func(p *process, c lease.Claim, ticket uint64, want lease.State) {
		w.Helper()
		ctx, cancel := p.call()
		defer cancel()
		st, err := p.Leave(ctx, w.name(), c.ID, ticket, lease.Seal{})
		if err != nil || st.State != want {
			w.Fatalf("a leave with ticket %d: %v, error %v, want %v; %s", ticket, st.State, err, want, p.describe(w.name()))
		}
	}
	mine, other := w.claim(), w.claim()
	leave(a, mine, 1<<40, lease.Gone)
	st := a.holds(w.name(), mine)
	leave(a, mine, st.Ticket-1, lease.Gone)
	leave(b, mine, st.Ticket+1, lease.Gone)
	a.checkQueue(w.name(), claims(mine), nil)
	queued := b.queues(w.name(), other)
	leave(b, other, max(queued.Ticket, 1), lease.Gone)
	b.checkQueue(w.name(), claims(mine), claims(other))

	leave(b, mine, st.Ticket, lease.Held)
	got := b.granted(w.name(), other, queued)
	leave(a, mine, st.Ticket, lease.Gone)
	leave(b, other, got.Ticket, lease.Held)
	a.checkQueue(w.name(), nil, nil)
}

func giveUpAtGrant(w *fixture) {
	a, b, c := w.process(), w.process(), w.process()
	for i := range 15 {
		name := fmt.Sprintf("%s/%d", w.name(), i)
		mine, quitter, last := w.claim(), w.claim(), w.claim()
		a.holds(name, mine)
		b.queues(name, quitter)
		st := c.queues(name, last)
		all(
			func() { a.leaves(name, mine, lease.Held) },
			func() { b.leaveWithSeal(name, quitter, lease.Seal{}) },
		)
		c.granted(name, last, st)
		c.checkQueue(name, claims(last), nil)
	}
}
