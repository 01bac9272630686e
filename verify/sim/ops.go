package sim

import (
	"errors"
	"strconv"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/lease"
)

// once is the minimum retry backoff of go-redis. A call that returns sooner was sent only once.
const once = 8 * time.Millisecond

// ask joins the way redisstore does: without a subscription, it first tries a non-waiting join and
// subscribes only if the lock is busy.
func (p *process) ask(k *lines.Claim, c lease.Claim, timeout time.Duration, done func(lease.Standing, error)) *flight {
	whole := &flight{}
	var inner *flight
	finished := false
	finish := func(st lease.Standing, err error) {
		if !finished {
			finished, whole.over = true, true
			done(st, err)
		}
	}
	whole.done = func(err error) { // the caller abandoned the call
		if inner != nil {
			inner.end(err)
		}
		finish(lease.Standing{}, err)
	}
	left := p.clock().Add(timeout)
	send := func(c lease.Claim, sub *conn, busy func()) {
		inner = p.join(k, c, sub, left.Sub(p.clock()), func(asked lease.Instant, r redismodel.Reply, err error) {
			switch {
			case err != nil:
				finish(lease.Standing{}, err)
			case busy != nil && r.State == "busy":
				busy()
			default:
				finish(p.applyReply(k, c, asked, r, sub), nil)
			}
		})
	}
	if p.sub != nil || c.NoWait || p.polls {
		send(c, p.sub, nil)
		return whole
	}
	first := c
	first.NoWait = true
	send(first, nil, func() {
		p.subscribe(func() {
			if !whole.over {
				send(c, p.sub, nil)
			}
		})
	})
	return whole
}

// join sends one join.
func (p *process) join(k *lines.Claim, c lease.Claim, sub *conn, timeout time.Duration, done func(lease.Instant, redismodel.Reply, error)) *flight {
	s, asked := p.w.server, p.clock()
	j := redismodel.Joining{
		ID: c.ID, Head: lease.TokenHead(c.ID), Tail: tail, TTL: c.TTL.Milliseconds(), Wait: !c.NoWait, Channel: p.channel,
		Slots: c.Capacity(), Age: c.Age.Microseconds(), Final: c.Final,
	}
	if c.Mode != lease.Exclusive {
		j.Need = c.Weight()
	}
	if sub != nil {
		j.Marker = sub.channels[1]
	}
	var r redismodel.Reply
	var epoch int
	var lasts, paused bool
	return p.call(max(timeout, 0), func() func() {
		if !p.admit() {
			p.w.checker.postponedJoin(p, k.Name, c)
			return func() { paused = true }
		}
		var got redismodel.Reply
		s.do(p, k.Name, func(m *redismodel.Server) {
			got = m.Join(k.Name, j)
			if m == &s.model {
				p.w.checker.joined(p, k.Name, c, got)
			}
		})
		at, has := s.epoch, s.replicas.acked(p, got.State == "held")
		return func() { r, epoch, lasts = got, at, has }
	}, func(err error) {
		if err == nil && paused {
			err = errRestarted
		}
		if err == nil && !lasts {
			err = errTooFew
		}
		if err == nil && r.State == "other" {
			err = errCapacity
			p.book.Forget(k.Name, k.ID, 0, false)
		}
		k.Sent(err != nil, p.clock().Sub(asked), once)
		if err == nil && r.State == "held" {
			p.w.checker.recordGrant(c.ID, r.Ticket, epoch)
		}
		done(asked, r, err)
	})
}

// applyReply converts a join reply and passes it to the Book, as redisstore does.
func (p *process) applyReply(k *lines.Claim, c lease.Claim, asked lease.Instant, r redismodel.Reply, sub *conn) lease.Standing {
	if r.State == "waiting" && r.Here == 0 {
		p.missed(sub)
	}
	return p.book.Learn(k, c, lines.Answer{
		Standing: standing(r, asked), Foreign: foreign(r), Told: r.Here > 0 && sub == p.sub, Unsure: p.w.plan.strict,
	}, p.clock())
}

var states = map[string]lease.State{"held": lease.Held, "waiting": lease.Waiting, "busy": lease.Busy, "left": lease.Left, "gone": lease.Gone}

func standing(r redismodel.Reply, asked lease.Instant) lease.Standing {
	st := lease.Standing{
		State: states[r.State], Ticket: r.Ticket, Prev: r.Prev, Asked: asked, Ahead: r.Ahead, Lease: time.Duration(r.Lease) * time.Millisecond,
	}
	if st.State != lease.Held && st.State != lease.Left && r.Taken {
		st.Holder, st.Left = &lease.Holder{Foreign: r.Value}, max(time.Duration(r.Left)*time.Millisecond, 0)
	}
	return st
}

func foreign(r redismodel.Reply) bool {
	return r.Taken && (len(r.Value) < 22 || r.Left < 0)
}

// errCapacity means that the lock is in use with a different capacity.
var errCapacity = errors.New("capacity mismatch")

// tail is the suffix of every token. The simulation does not inspect owners.
const tail = ".u=sim"

func token(id string, ticket uint64) string {
	return lease.TokenHead(id) + strconv.FormatUint(ticket, 10) + tail
}

// leave sends a leave. If durable is true, it fails with errTooFew when a failover could undo it.
func (p *process) leave(name, id, only, remember string, durable bool, timeout time.Duration, done func(redismodel.Reply, error)) *flight {
	s := p.w.server
	l := redismodel.Leaving{
		ID: id, Only: only, Remember: remember, StoneMS: lease.Tombstone.Milliseconds(), Foreign: p.w.plan.gaps, News: "news",
	}
	var r redismodel.Reply
	var lasts bool
	return p.call(timeout, func() func() {
		var got redismodel.Reply
		s.do(p, name, func(m *redismodel.Server) {
			got = m.Leave(name, l)
			if m == &s.model {
				p.w.checker.left(name, id, only)
			}
		})
		has := s.replicas.acked(p, durable)
		return func() { r, lasts = got, has }
	}, func(err error) {
		if err == nil && !lasts {
			err = errTooFew
		}
		done(r, err)
	})
}

func (p *process) renew(name, id string, ticket uint64, ttl, timeout time.Duration, done func(st lease.Standing, epoch int, err error)) {
	s, asked := p.w.server, p.clock()
	var r redismodel.Reply
	var epoch int
	var lasts bool
	p.call(timeout, func() func() {
		var got redismodel.Reply
		s.do(p, name, func(m *redismodel.Server) {
			got = m.Renew(name, redismodel.Renewal{ID: id, Token: token(id, ticket), Ticket: ticket, TTL: ttl.Milliseconds()})
		})
		at, has := s.epoch, s.replicas.acked(p, got.State == "held")
		return func() { r, epoch, lasts = got, at, has }
	}, func(err error) {
		if err == nil && !lasts {
			err = errTooFew
		}
		if err != nil {
			done(lease.Standing{}, 0, err)
			return
		}
		st := standing(r, asked)
		p.book.Renewed(name, lease.Token{ID: id, Ticket: ticket}, st, asked)
		done(st, epoch, nil)
	})
}

// waiter is a caller in Wait.
type waiter struct {
	p     *process
	k     *lines.Claim
	claim lease.Claim
	rev   uint64
	done  func(lease.Standing, error)
	over  bool
	woken bool // a check is already scheduled
	timer int  // generation of the current timer
	began int64
	poll  *flight
}

func (p *process) wait(k *lines.Claim, c lease.Claim, rev uint64, done func(lease.Standing, error)) *waiter {
	wt := &waiter{p: p, k: k, claim: c, rev: rev, done: done, began: p.w.now}
	p.waiters[k] = wt
	wt.step()
	return wt
}

// wake implements Book.Wake. The waiter checks its state as soon as its process runs.
func (p *process) wake(k *lines.Claim) {
	if wt := p.waiters[k]; wt != nil && !wt.woken {
		wt.woken = true
		p.after(0, wt.step)
	}
}

func (wt *waiter) step() {
	wt.woken = false
	if wt.over || wt.poll != nil {
		return
	}
	p := wt.p
	st, due, _ := p.book.Check(wt.k)
	if st.Rev != wt.rev && st.Rev != 0 {
		wt.end(st, nil)
		return
	}
	now := p.clock()
	if due <= now {
		wt.poll = p.ask(wt.k, wt.claim, 2*time.Minute, func(_ lease.Standing, err error) {
			wt.poll = nil
			if err != nil {
				wt.end(lease.Standing{}, err)
				return
			}
			wt.step()
		})
		return
	}
	wt.timer++
	timer := wt.timer
	p.after(min(due.Sub(now), time.Minute), func() {
		if timer == wt.timer {
			wt.step()
		}
	})
}

func (wt *waiter) end(st lease.Standing, err error) {
	if wt.over {
		return
	}
	wt.over = true
	delete(wt.p.waiters, wt.k)
	if wt.poll != nil {
		poll := wt.poll
		wt.poll = nil
		poll.end(errCancelled)
	}
	wt.done(st, err)
}
