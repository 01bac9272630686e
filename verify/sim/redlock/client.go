package redlock

import (
	"fmt"
	"strconv"
	"time"

	"github.com/redlatch/redlatch/internal/redismodel"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// client gets the lock, keeps it for a while and gives it back, again and again.
type client struct {
	w      *world
	number int
	rate   float64         // of its elapsed time
	wall   time.Duration   // by which its wall clock is ahead
	paused time.Duration   // until then
	cut    []time.Duration // from each server, until then
	known  uint64          // the highest fence it has heard of
	tries  int
	hold   *hold // the last it tried for
}

// hold is one claim, from its round on.
type hold struct {
	c       *client
	id      string
	floor   uint64 // the highest fence that was completed before it began
	round   *vote.Acquire
	tickets []uint64 // by server, 0: not known
	missed  []bool
	asked   time.Duration
	fence   uint64
	until   time.Duration // it is trusted to be the only one until then
	ended   bool
}

// awake does something when the client is not paused.
func (c *client) awake(do func()) {
	if c.w.now < c.paused {
		c.w.in(c.paused-c.w.now, func() { c.awake(do) })
		return
	}
	do()
}

// trusted is for how long an answer is trusted to a question that was sent then.
func (c *client) trusted(asked time.Duration) time.Duration {
	return asked + time.Duration(float64(ttl-lease.Drift(ttl))/c.rate)
}

func (c *client) begin() {
	w := c.w
	if w.now > faults+calm {
		return
	}
	c.tries++
	h := &hold{
		c: c, id: fmt.Sprintf("c%dn%d", c.number, c.tries), floor: w.highest, asked: w.now,
		tickets: make([]uint64, len(w.servers)), missed: make([]bool, len(w.servers)),
	}
	c.hold = h
	proposed := max(c.known+1, uint64(1_800_000_000_000_000+(w.now+c.wall).Microseconds()))
	h.round = vote.NewAcquire(len(w.servers), proposed)
	for i := range w.servers {
		call(c, i, func(s *server) voted { return h.join(s, proposed) },
			func(v voted, ok bool) { h.heard(i, v, ok) })
	}
}

// voted is an answer with what tells whether it counts.
type voted struct {
	redismodel.Reply
	counts bool
}

func (h *hold) join(s *server, fence uint64) voted {
	w := h.c.w
	counts := w.Durable || w.now-s.booted >= longest
	return voted{s.Join(lockKey, redismodel.Joining{
		ID: h.id, Head: lease.TokenHead(h.id), Tail: ".", TTL: ttl.Milliseconds(), SealFail: true, Proposed: fence,
	}), counts}
}

// heard takes an answer of the round in. The claim's end takes out what comes later.
func (h *hold) heard(i int, v voted, ok bool) {
	if h.ended || h.fence != 0 {
		if ok && v.State == "held" && !h.ended {
			h.tickets[i] = v.Ticket // a part of the hold, though late
		}
		return
	}
	h.c.known = max(h.c.known, v.Ticket, v.Prev)
	st := lease.Standing{State: lease.Busy, Ticket: v.Ticket, Prev: v.Prev}
	switch {
	case !ok:
		h.round.Failed(i)
		h.step()
		return
	case v.State == "held":
		st.State, h.tickets[i] = lease.Held, v.Ticket
	case v.State == "left":
		st.State = lease.Left
	}
	h.round.Answered(i, st, v.counts)
	h.step()
}

func (h *hold) step() {
	servers, fence := h.round.Raise()
	for _, i := range servers {
		call(h.c, i, func(s *server) redismodel.Reply { return h.renew(s, h.tickets[i], fence) },
			func(r redismodel.Reply, ok bool) {
				if h.ended || h.fence != 0 {
					return
				}
				if ok {
					h.round.Raised(i, fence, r.State == "held")
				} else {
					h.round.Failed(i)
				}
				h.step()
			})
	}
	switch h.round.State() {
	case vote.Won:
		h.won()
	case vote.Lost:
		h.end()
	}
}

func (h *hold) renew(s *server, ticket, fence uint64) redismodel.Reply {
	token := lease.TokenHead(h.id) + strconv.FormatUint(ticket, 10) + "."
	return s.Renew(lockKey, redismodel.Renewal{ID: h.id, Token: token, Ticket: ticket, TTL: ttl.Milliseconds(), Fence: fence})
}

// won is the end of a round that got the lock: it is judged here.
func (h *hold) won() {
	c, w := h.c, h.c.w
	h.fence, h.until = h.round.Fence(), c.trusted(h.asked)
	w.Holds++
	w.tell("client %d has %s with fence %d, trusted until %v", c.number, h.id, h.fence, h.until)
	if h.round.SecondRound() {
		w.SecondRounds++
	}
	switch {
	case w.fences[h.fence]:
		w.fail("client %d has fence %d, which another had", c.number, h.fence)
	case h.fence <= h.floor:
		w.fail("client %d has fence %d, and %d was given before it began", c.number, h.fence, h.floor)
	}
	w.fences[h.fence] = true
	w.highest = max(w.highest, h.fence)
	if h.until <= w.now {
		h.end()
		return
	}
	for _, o := range w.clients {
		if o != c && o.hold != nil && !o.hold.ended && o.hold.fence != 0 && o.hold.until > w.now {
			w.Overlaps++
			if !w.Durable {
				w.fail("clients %d and %d hold", c.number, o.number)
			}
		}
	}
	if w.quiet() {
		w.after++
	}
	w.in(w.upTo(3*ttl), func() { c.awake(h.end) })
	w.in(ttl/3, func() { c.awake(h.keep) })
}

// keep renews.
func (h *hold) keep() {
	c, w := h.c, h.c.w
	switch {
	case h.ended:
		return
	case w.now >= h.until:
		w.Lost++
		h.end()
		return
	}
	asked, poll, decided := w.now, vote.NewPoll(len(w.servers)), false
	for i := range w.servers {
		ticket := h.tickets[i]
		if ticket == 0 {
			ticket = h.fence
		}
		call(c, i, func(s *server) redismodel.Reply { return h.renew(s, ticket, 0) },
			func(r redismodel.Reply, ok bool) {
				if decided || h.ended {
					return
				}
				switch {
				case !ok:
					poll.Failed()
				case r.State == "held":
					poll.Yes()
				default:
					poll.No()
					h.missed[i] = true
				}
				if decided = poll.State() != vote.Open; !decided {
					return
				}
				if poll.State() == vote.Lost {
					w.Lost++
					h.end()
					return
				}
				h.until = max(h.until, c.trusted(asked))
				h.putBack()
			})
	}
	w.in(ttl/3, func() { c.awake(h.keep) })
}

// putBack gives the hold to the servers that miss it.
func (h *hold) putBack() {
	for i := range h.missed {
		if !h.missed[i] {
			continue
		}
		h.missed[i] = false
		call(h.c, i, func(s *server) voted { return h.join(s, h.fence) },
			func(v voted, ok bool) {
				if ok && v.State == "held" {
					h.tickets[i] = v.Ticket
				}
			})
	}
}

// end gives the claim back everywhere, and goes on until each server has heard of it or has
// forgotten it by itself.
func (h *hold) end() {
	if h.ended {
		return
	}
	h.ended = true
	c, w := h.c, h.c.w
	if h.fence != 0 {
		w.tell("client %d gives %s back", c.number, h.id)
	}
	stop := w.now + longest
	for i := range w.servers {
		var leave func()
		leave = func() {
			call(c, i, func(s *server) redismodel.Reply {
				return s.Leave(lockKey, redismodel.Leaving{ID: h.id, Remember: "absent", StoneMS: lease.Tombstone.Milliseconds()})
			}, func(_ redismodel.Reply, ok bool) {
				if !ok && w.now < stop {
					w.in(w.upTo(time.Second), leave)
				}
			})
		}
		leave()
	}
	w.in(10*time.Millisecond+w.upTo(pause), func() { c.awake(c.begin) })
}
