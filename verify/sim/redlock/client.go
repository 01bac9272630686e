package redlock

import (
	"fmt"
	"strconv"
	"time"

	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// client repeatedly acquires, holds and releases the lock.
type client struct {
	w      *world
	number int
	rate   float64         // speed of the monotonic clock
	wall   time.Duration   // offset of the wall clock
	paused time.Duration   // end of the current pause
	cut    []time.Duration // end of the partition from each server
	known  uint64          // highest fence seen
	tries  int
	hold   *hold // most recent attempt
}

// hold is one claim, from its first request to its release.
type hold struct {
	c       *client
	id      string
	floor   uint64 // highest fence issued before the attempt began
	round   *vote.Acquire
	tickets []uint64 // by server; 0 if unknown
	missed  []bool
	asked   time.Duration
	fence   uint64
	until   time.Duration // the client considers the hold valid until this time
	ended   bool
}

// awake runs do as soon as the client is not paused.
func (c *client) awake(do func()) {
	if c.w.now < c.paused {
		c.w.in(c.paused-c.w.now, func() { c.awake(do) })
		return
	}
	do()
}

// trusted returns the end of validity of a lease that was requested at asked.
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
			func(v voted, ok bool) { h.applyReply(i, v, ok) })
	}
}

// voted is a reply and whether its server is eligible to vote.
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

// applyReply handles a join reply. Grants that arrive after the claim has ended are removed by its
// release.
func (h *hold) applyReply(i int, v voted, ok bool) {
	if h.ended || h.fence != 0 {
		if ok && v.State == "held" && !h.ended {
			h.tickets[i] = v.Ticket // a late grant still becomes part of the hold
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

// won checks the invariants after a successful acquisition.
func (h *hold) won() {
	c, w := h.c, h.c.w
	h.fence, h.until = h.round.Fence(), c.trusted(h.asked)
	w.Holds++
	w.tracef("client %d acquired %s with fence %d, valid until %v", c.number, h.id, h.fence, h.until)
	if h.round.SecondRound() {
		w.SecondRounds++
	}
	switch {
	case w.fences[h.fence]:
		w.fail("client %d got duplicate fence %d", c.number, h.fence)
	case h.fence <= h.floor:
		w.fail("client %d got fence %d, but %d was issued before its attempt began", c.number, h.fence, h.floor)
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
				w.fail("clients %d and %d both hold the lock", c.number, o.number)
			}
		}
	}
	if w.quiet() {
		w.after++
	}
	w.in(w.upTo(3*ttl), func() { c.awake(h.end) })
	w.in(ttl/3, func() { c.awake(h.keepAlive) })
}

// keepAlive renews the hold periodically.
func (h *hold) keepAlive() {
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
				h.repair()
			})
	}
	w.in(ttl/3, func() { c.awake(h.keepAlive) })
}

// repair restores the hold on servers that do not have it.
func (h *hold) repair() {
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

// end releases the claim on all servers, retrying until each responds or the lease expires.
func (h *hold) end() {
	if h.ended {
		return
	}
	h.ended = true
	c, w := h.c, h.c.w
	if h.fence != 0 {
		w.tracef("client %d releases %s", c.number, h.id)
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
