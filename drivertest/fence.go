package drivertest

import (
	"fmt"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

var fenceCases = []testCase{
	{file: "fence", title: "tickets increase across releases, expiries, withdrawals and processes", run: ticketsGrow, needs: fences},
	{file: "fence", title: "the first tickets of a process follow the clock", run: firstTickets, needs: fences},
	{file: "fence", title: "a grant reports the previous ticket", run: prevTicket, needs: fences},
	{file: "fence", title: "a queued join reports the previous ticket", run: prevTicketQueued, needs: func(f driver.Features) bool { return f.Fence && f.FIFO }},
	{file: "fence", title: "a proposed ticket is accepted if it is higher", run: proposedTicket, needs: fences},
	{file: "fence", title: "a renewal of a held claim can raise the last ticket", run: renewalRaises, needs: fences},
	{file: "fence", title: "a claim that is older than the holder gets a higher ticket", run: olderThanTheHolder, needs: fences},
	{file: "fence", title: "reserved ticket ranges do not overlap", run: room, needs: fences},
}

func fences(f driver.Features) bool { return f.Fence }

func ticketsGrow(w *fixture) {
	ps := []*process{w.process(), w.process()}
	var last uint64
	grows := func(st lease.Standing, how string) {
		w.Helper()
		if st.Ticket <= last {
			w.Errorf("ticket %d %s, after %d", st.Ticket, how, last)
		}
		last = st.Ticket
	}
	for i := range 30 {
		p, c := ps[i%2], w.claim()
		st := p.holds(w.name(), c)
		grows(st, "after a release")
		if i%3 == 0 {
			other := w.claim()
			if st := ps[(i+1)%2].queues(w.name(), other); w.features.FIFO {
				grows(st, "in the queue")
			}
			ps[(i+1)%2].leaves(w.name(), other, lease.Waiting)
		}
		if got := p.leaves(w.name(), c, lease.Held); got.Ticket != st.Ticket {
			w.Errorf("held with ticket %d, left with %d", st.Ticket, got.Ticket)
		}
	}
	if st, _, ok := ps[0].holdsUntil(w.name(), w.claim(ttl(w.short))); ok {
		grows(st, "before an expiry")
	}
	ps[0].awaitEmpty(w.name())
	grows(ps[1].holds(w.name(), w.claim()), "after an expiry")
	if q := ps[0].inspect(w.name()); q.Last != last {
		w.Errorf("the name's last ticket is %d, want %d", q.Last, last)
	}
}

// firstTickets joins concurrently on a new Store, so that some calls arrive while it is connecting.
func firstTickets(w *fixture) {
	p := w.process()
	least := uint64(time.Now().Add(-time.Hour).UnixMicro())
	var joins []func()
	for i := range 20 {
		joins = append(joins, func() {
			name, c := fmt.Sprint(w.name(), i), w.claim()
			if st := p.holds(name, c); st.Ticket < least {
				w.Errorf("the first ticket is %d, want at least %d (one hour ago)", st.Ticket, least)
			}
			p.leaves(name, c, lease.Held)
		})
	}
	all(joins...)
}

func prevTicket(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	first := a.holds(w.name(), mine)
	if first.Prev >= first.Ticket {
		w.Errorf("the first ticket is %d, with Prev %d", first.Ticket, first.Prev)
	}
	a.leaves(w.name(), mine, lease.Held)
	w.follows(b.holds(w.name(), other), first)
}

func prevTicketQueued(w *fixture) {
	a, b := w.process(), w.process()
	mine, other := w.claim(), w.claim()
	first := a.holds(w.name(), mine)
	queued := b.queues(w.name(), other)
	if queued.Prev != first.Ticket {
		w.Errorf("Prev = %d, want %d", queued.Prev, first.Ticket)
	}
	b.leaves(w.name(), other, lease.Waiting)
	a.leaves(w.name(), mine, lease.Held)
	w.follows(b.holds(w.name(), w.claim()), queued)
}

// follows checks st against the preceding standing. A store may discard an unused lock as long as
// tickets keep increasing, so Prev may be 0 or an upper bound.
func (w *fixture) follows(st, before lease.Standing) {
	w.Helper()
	prevTooLow := st.Prev < before.Ticket && st.Prev != 0
	if prevTooLow || st.Prev >= st.Ticket || st.Ticket <= before.Ticket {
		w.Errorf("ticket %d has Prev %d, want %d", st.Ticket, st.Prev, before.Ticket)
	}
}

func proposedTicket(w *fixture) {
	a := w.process()
	mine := w.claim()
	natural := a.holds(w.name(), mine)
	a.leaves(w.name(), mine, lease.Held)

	propose := func(f uint64) func(*lease.Claim) { return func(c *lease.Claim) { c.Fence = f } }
	const second = 1_000_000 // tickets follow the clock, in microseconds

	// A store may discard an idle lock, but must not reissue its tickets.
	elapsed.Pause(w.Context(), 20*time.Millisecond)
	late := w.claim(propose(natural.Ticket - second))
	st := a.holds(w.name(), late)
	if st.Ticket <= natural.Ticket {
		w.Errorf("got ticket %d for proposal %d after ticket %d", st.Ticket, natural.Ticket-second, natural.Ticket)
	}
	a.leaves(w.name(), late, lease.Held)

	high := natural.Ticket + 3600*second
	c := w.claim(propose(high))
	if st := a.holds(w.name(), c); st.Ticket != high {
		w.Errorf("got ticket %d for proposal %d after ticket %d", st.Ticket, high, natural.Ticket)
	}
	a.leaves(w.name(), c, lease.Held)
	low := w.claim(propose(natural.Ticket))
	if st := a.holds(w.name(), low); st.Ticket <= high {
		w.Errorf("got ticket %d for proposal %d, want more than %d", st.Ticket, natural.Ticket, high)
	}
	a.leaves(w.name(), low, lease.Held)
	if st := a.holds(w.name(), w.claim()); st.Ticket <= high+1 {
		w.Errorf("ticket %d after %d", st.Ticket, high+1)
	}
}

func renewalRaises(w *fixture) {
	a, b := w.process(), w.process()
	mine, waits := w.claim(), w.claim()
	held := a.holds(w.name(), mine)
	queued := b.queues(w.name(), waits)
	const hour = 3_600_000_000
	high := held.Ticket + hour

	if st := a.raise(w.name(), mine, held.Ticket, long, high); st.State != lease.Held || st.Ticket != held.Ticket {
		w.Errorf("raised while held: %v with ticket %d, want held with %d", st.State, st.Ticket, held.Ticket)
	}
	if st := a.raise(w.name(), mine, held.Ticket, long, held.Ticket+1); st.State != lease.Held {
		w.Errorf("Renew with a lower fence returned %v", st.State)
	}
	// Neither a waiting claim nor one that is gone may raise it.
	b.raise(w.name(), waits, queued.Ticket, long, high+2*hour)
	b.raise(w.name(), w.claim(), held.Ticket, long, high+2*hour)
	a.raise(w.name(), mine, held.Ticket-1, long, high+2*hour)
	if q := a.inspect(w.name()); q.Last != high {
		w.Errorf("the last ticket is %d, want raised to %d", q.Last, high)
	}
	a.leaves(w.name(), mine, lease.Held)
	b.granted(w.name(), waits, queued)
	b.leaves(w.name(), waits, lease.Held)
	if st := b.holds(w.name(), w.claim()); st.Ticket <= high || st.Ticket > high+hour {
		w.Errorf("ticket %d after one raised to %d", st.Ticket, high)
	}
}

// A store may order claims by age, but fences must still increase.
func olderThanTheHolder(w *fixture) {
	ps := []*process{w.process(), w.process()}
	older := func(c *lease.Claim) {
		c.Age, c.Room = w.rand.N(time.Hour), w.rand.IntN(lease.RoomLimit+1)
	}
	c := w.claim(older)
	st := ps[0].holds(w.name(), c)
	for i := range 12 {
		next, other, stranger := w.claim(older), w.claim(older), w.claim()
		p := ps[(i+1)%2]
		p.queues(w.name(), stranger)
		p.queues(w.name(), other)
		waits := p.queues(w.name(), next)
		p.leaves(w.name(), other, lease.Waiting)
		p.leaves(w.name(), stranger, lease.Waiting)
		ps[i%2].leaves(w.name(), c, lease.Held)
		got := p.granted(w.name(), next, waits)
		if low := got.Ticket - uint64(got.Room); low <= st.Ticket {
			w.Errorf("a claim that has waited for %v holds with tickets %d to %d after %d", next.Age, low, got.Ticket, st.Ticket)
		}
		c, st = next, got
	}
}

func room(w *fixture) {
	a, b := w.process(), w.process()
	asks := func(n int) func(*lease.Claim) { return func(c *lease.Claim) { c.Room = n } }
	var last uint64
	var owned string
	check := func(c lease.Claim, st lease.Standing) {
		w.Helper()
		if st.Room < 0 || st.Room > c.Room {
			w.Errorf("requested Room %d, got %d", c.Room, st.Room)
		}
		if low := st.Ticket - uint64(max(st.Room, 0)); low <= last {
			w.Errorf("tickets %d to %d do not follow %s", low, st.Ticket, owned)
		}
		last, owned = st.Ticket, fmt.Sprintf("the previous claim's %d to %d", st.Ticket-uint64(max(st.Room, 0)), st.Ticket)
	}
	for i := range 60 {
		c := w.claim(asks([]int{0, lease.RoomLimit, 1, 17}[w.rand.IntN(4)]))
		st := a.holds(w.name(), c)
		check(c, st)
		if again := a.holds(w.name(), c); again.Room != st.Room || again.Ticket != st.Ticket {
			w.Errorf("ticket %d with room %d became %d with %d on a repeated join", st.Ticket, st.Room, again.Ticket, again.Room)
		}
		if i%10 != 0 {
			a.leaves(w.name(), c, lease.Held)
			continue
		}
		next := w.claim(asks(lease.RoomLimit))
		waits := b.queues(w.name(), next)
		if w.features.FIFO {
			check(next, waits)
		}
		a.leaves(w.name(), c, lease.Held)
		switch got := b.granted(w.name(), next, waits); {
		case !w.features.FIFO:
			check(next, got)
		case got.Room != waits.Room:
			w.Errorf("queued with room %d, granted with %d", waits.Room, got.Room)
		}
		b.leaves(w.name(), next, lease.Held)
	}
}
