package sim

import (
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/lease"
)

// One name is a read-write lock and the other a semaphore. With plan.shares, the store is a
// lease.Queue, as in memstore and filestore, and waiters keep their position by polling. With
// plan.crowds, the store is Redis; see checker_shares.go.

const permits = 3

// share picks the mode of the attempt's claim.
func (w *world) share(a *attempt) {
	switch c := &a.claim; {
	case strings.HasSuffix(a.name, "1"):
		c.Mode, c.Slots, c.Need = lease.Permit, permits, w.rand.IntN(permits+1)
	case w.rand.IntN(3) > 0:
		c.Mode = lease.Shared
	}
}

// onQueue applies one call and checks the queue's invariants.
func (s *server) onQueue(name string, call func(q *lease.Queue, now time.Time)) {
	q := s.queues[name]
	if q == nil {
		q = &lease.Queue{}
		s.queues[name] = q
	}
	call(q, time.UnixMicro(s.clock()))
	used, waits := 0, uint64(0)
	for _, e := range q.Claims {
		switch {
		case s.w.checker.withdrawn[e.ID]:
			s.w.fail("%s is on %s after its leave was acknowledged", e.ID, name)
		case e.Expires.IsZero():
			s.w.fail("%s is on %s without expiry", e.ID, name)
		case !e.Held():
			waits = max(waits, 1)
		case waits > 0:
			s.w.fail("%s holds %s ahead of an earlier waiter", e.ID, name)
		default:
			used += e.Weight()
		}
		if used > e.Capacity() {
			s.w.fail("granted weight %d exceeds capacity %d of %s", used, e.Capacity(), name)
		}
	}
}

func (a *attempt) stepShared(joins bool) {
	p := a.wk.p
	ask := func() { a.flight = p.askShared(a.name, a.claim, a.answered) }
	if joins {
		ask()
		return
	}
	p.after(p.w.between(50*time.Millisecond, 150*time.Millisecond), func() {
		if a.ended {
			a.answered(lease.Standing{}, errCancelled)
			return
		}
		ask()
	})
}

func (p *process) askShared(name string, c lease.Claim, done func(lease.Standing, error)) *flight {
	var st lease.Standing
	asked := p.clock()
	return p.call(callTimeout, func() func() {
		var got lease.Standing
		p.w.server.onQueue(name, func(q *lease.Queue, now time.Time) { got, _ = q.Join(c, now) })
		epoch := p.w.server.epoch
		return func() {
			st = got
			st.Asked = asked
			p.w.checker.recordGrant(c.ID, st.Ticket, epoch)
		}
	}, func(err error) { done(st, err) })
}

func (p *process) renewShared(name, id string, ticket uint64, ttl, timeout time.Duration, done func(lease.Standing, int, error)) {
	var st lease.Standing
	var epoch int
	p.call(timeout, func() func() {
		var got lease.Standing
		p.w.server.onQueue(name, func(q *lease.Queue, now time.Time) { got = q.Renew(id, ticket, ttl, 0, now) })
		at := p.w.server.epoch
		return func() { st, epoch = got, at }
	}, func(err error) { done(st, epoch, err) })
}

func (p *process) leaveShared(name, id string, timeout time.Duration, done func(redismodel.Reply, error)) *flight {
	return p.call(timeout, func() func() {
		p.w.server.onQueue(name, func(q *lease.Queue, now time.Time) {
			q.Leave(id, 0, lease.Seal{}, now)
			q.Leave(id, 0, lease.Seal{}, now) // a duplicate join may be in flight; see drivertest.Faulty
		})
		p.w.checker.leaves[id] = p.w.server.epoch
		return func() {}
	}, func(err error) { done(redismodel.Reply{}, err) })
}
