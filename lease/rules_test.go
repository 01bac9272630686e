package lease

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// seen is the checker's record of a claim. The checker shares no code with Queue.
type seen struct {
	claim   Claim
	ticket  uint64
	room    int
	held    bool
	expires time.Time // the latest expiry that any call requested
	ahead   int       // claims with lower tickets when last counted
}

// checker verifies these invariants of a queue:
//
//	A claim is held when it and all claims ahead of it fit into the capacity.
//	Another claim never revokes a grant. Writers do not starve.
//	Grants happen in ticket order, so the ticket is the fence: it and the room below it lie
//	above those of every earlier grant. A claim with an age overtakes only later requests.
//	A NoWait claim is never queued. A waiter that is not renewed expires.
//	A seal blocks all grants until it ends.
type checker struct {
	t    *testing.T
	seed uint64
	q    *Queue
	now  time.Time
	here map[string]*seen
	last uint64 // the highest ticket
	high uint64 // the highest that was granted
	move string

	sealed time.Time // no grants before this
	victim string
}

func (o *checker) failf(format string, args ...any) {
	o.t.Helper()
	o.t.Fatalf("%s: %s\n%s (seed %d)", o.move, fmt.Sprintf(format, args...), formatQueue(o.q), o.seed)
}

// expire removes expired claims from the checker's records.
func (o *checker) expire() {
	for id, s := range o.here {
		if !s.expires.After(o.now) {
			delete(o.here, id)
		}
	}
	if !o.sealed.After(o.now) {
		o.victim = ""
	}
}

func (o *checker) joined(c Claim, st Standing) {
	o.t.Helper()
	if s := o.here[c.ID]; s != nil {
		if st.Ticket != s.ticket || st.Room != s.room {
			o.failf("repeated join: ticket %d and room %d, want %d and %d", st.Ticket, st.Room, s.ticket, s.room)
		}
		s.expires = later(s.expires, o.now.Add(c.TTL))
		return
	}
	if low := st.Ticket - uint64(st.Room); c.Age == 0 && low <= o.last {
		o.failf("tickets %d to %d after %d", low, st.Ticket, o.last)
	}
	if st.Prev != o.last {
		o.failf("the previous ticket was %d, but Prev is %d", o.last, st.Prev)
	}
	if st.Room > c.Room || c.Fence > st.Ticket {
		o.failf("room %d of %d, ticket %d of a proposed %d", st.Room, c.Room, st.Ticket, c.Fence)
	}
	o.last = max(o.last, st.Ticket)
	if c.Age > 0 {
		o.passes(st.Ticket, uint64(o.now.Add(-c.Age).UnixMicro()))
		o.last = max(o.last, o.q.Last) // a claim with an age consumes a ticket but gets a lower one
	}
	o.here[c.ID] = &seen{claim: c, ticket: st.Ticket, room: st.Room, expires: o.now.Add(c.TTL), ahead: 1 << 30}
}

// passes checks and records which waiters a claim with an age overtakes.
func (o *checker) passes(ticket, since uint64) {
	o.t.Helper()
	for id, s := range o.here {
		switch {
		case s.ticket < ticket:
		case s.held || s.ticket < since:
			o.failf("ticket %d overtakes %s with %d, but has waited only since %d", ticket, id, s.ticket, since)
		default:
			s.ahead++
		}
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// check verifies all invariants after an operation.
func (o *checker) check() {
	o.t.Helper()
	entries := o.q.Claims
	if len(entries) != len(o.here) {
		o.failf("got %d claims, want %d", len(entries), len(o.here))
	}
	for i := range entries[min(1, len(entries)):] {
		if before, e := entries[i], entries[i+1]; e.Ticket-uint64(e.Room) <= before.Ticket {
			o.failf("ticket %d with room %d follows %d", e.Ticket, e.Room, before.Ticket)
		}
	}
	capacity, used, waits := Whole, 0, false
	closed := o.sealed.After(o.now)
	for i, e := range entries {
		s := o.here[e.ID]
		if s == nil {
			o.failf("%s should have been removed", e.ID)
		}
		capacity = s.claim.Capacity()
		if e.Ticket != s.ticket || !e.Expires.Equal(s.expires) {
			o.failf("%s has ticket %d until %v, want %d until %v", e.ID, e.Ticket, e.Expires, s.ticket, s.expires)
		}
		if i > s.ahead {
			o.failf("%s has fallen back from %d to %d", e.ID, s.ahead, i)
		}
		s.ahead = i
		switch {
		case e.Held() && waits:
			o.failf("%s holds behind one that waits", e.ID)
		case s.held && !e.Held():
			o.failf("the grant of %s was revoked", e.ID)
		case e.Held() && !s.held && closed:
			o.failf("%s was granted on a sealed name", e.ID)
		case !e.Held() && !waits && !closed && used+s.claim.Weight() <= capacity:
			o.failf("%s waits and would fit", e.ID)
		}
		if e.Held() {
			used += s.claim.Weight()
		}
		if low := e.Ticket - uint64(e.Room); e.Held() && !s.held {
			if low <= o.high {
				o.failf("%s holds with fences %d to %d after %d", e.ID, low, e.Ticket, o.high)
			}
			o.high = e.Ticket
		}
		waits = waits || !e.Held()
		s.held = e.Held()
	}
	if used > capacity {
		o.failf("%d of %d is held", used, capacity)
	}
	if o.q.Last < o.last {
		o.failf("the last ticket is %d, %d was given", o.q.Last, o.last)
	}
	if o.q.Seal().Closed() != closed {
		o.failf("sealed: %v, want %v", o.q.Seal().Closed(), closed)
	}
}

func TestQueueInvariants(t *testing.T) {
	modes := map[string]func(*rand.Rand, *Claim){
		"mutex":            func(*rand.Rand, *Claim) {},
		"read-write lock":  func(r *rand.Rand, c *Claim) { c.Mode = Mode(r.IntN(2)) },
		"semaphore":        func(r *rand.Rand, c *Claim) { c.Mode, c.Slots, c.Need = Permit, 5, r.IntN(6) },
		"semaphore of one": func(_ *rand.Rand, c *Claim) { c.Mode, c.Slots = Permit, 1 },
	}
	for name, mode := range modes {
		t.Run(name, func(t *testing.T) {
			for range 80 {
				watch(t, rand.Uint64(), mode)
			}
		})
	}
}

func watch(t *testing.T, seed uint64, mode func(*rand.Rand, *Claim)) {
	r := rand.New(rand.NewPCG(seed, 0))
	o := &checker{t: t, seed: seed, q: new(Queue), now: noon, here: make(map[string]*seen)}
	left := make(map[string]time.Time) // tombstones and their expiry
	var ids []string
	for step := range 200 {
		unit := []time.Duration{time.Second, 30 * time.Microsecond}[r.IntN(2)]
		o.now = o.now.Add(time.Duration(r.IntN(4)) * unit)
		o.expire()
		o.move = "time passes"
		o.q.Advance(o.now)
		o.check()
		if len(ids) == 0 || r.IntN(3) == 0 {
			ids = append(ids, id(fmt.Sprint(step, "x")))
		}
		c := Claim{ID: ids[len(ids)-1-r.IntN(min(len(ids), 6))], TTL: time.Duration(1+r.IntN(20)) * time.Second}
		mode(r, &c)
		before := o.here[c.ID]
		switch r.IntN(6) {
		default:
			c.NoWait, c.OnSeal = r.IntN(4) == 0, OnSeal(r.IntN(2))
			c.MaxWaiters, c.Room = r.IntN(4), r.IntN(RoomLimit)
			if r.IntN(2) == 0 {
				c.Age = time.Duration(r.IntN(10)) * unit
			}
			if r.IntN(5) == 0 {
				c.Fence = o.last + uint64(r.IntN(1000))
			}
			o.join(c, before, left)
		case 0:
			o.renew(r, c, before)
		case 1, 2:
			o.leave(r, c, before, left)
		}
		o.check()
	}
}

func (o *checker) join(c Claim, before *seen, left map[string]time.Time) {
	o.move = fmt.Sprintf("join %s noWait %v onSeal %d max %d age %v", c.ID, c.NoWait, c.OnSeal, c.MaxWaiters, c.Age)
	waiters := 0
	for _, s := range o.here {
		if !s.held {
			waiters++
		}
	}
	st, err := o.q.Join(c, o.now)
	gone := left[c.ID].After(o.now)
	switch {
	case gone != (st.State == Left):
		o.failf("%v, though it has left: %v", st.State, gone)
	case gone:
	case errors.Is(err, ErrQueueFull):
		if before != nil || c.MaxWaiters == 0 || waiters < c.MaxWaiters {
			o.failf("the queue of %d is full", waiters)
		}
	case err != nil:
		o.failf("error %v", err)
	case st.State == Busy:
		if before != nil || !c.NoWait && !(c.OnSeal == SealFail && o.sealed.After(o.now)) {
			o.failf("got Busy for a claim that may wait")
		}
		// check verifies that it could not have been granted.
		o.wouldNotFit(c)
	case st.State == Held || st.State == Waiting:
		if before == nil && st.State == Waiting && (c.NoWait || c.MaxWaiters > 0 && waiters >= c.MaxWaiters) {
			o.failf("queued behind %d others", waiters)
		}
		o.joined(c, st)
	default:
		o.failf("unexpected state %v", st.State)
	}
}

func (o *checker) wouldNotFit(c Claim) {
	used := c.Weight()
	for _, s := range o.here {
		used += s.claim.Weight()
	}
	if used <= c.Capacity() && !o.sealed.After(o.now) {
		o.failf("got Busy for a claim that fits")
	}
}

func (o *checker) renew(r *rand.Rand, c Claim, before *seen) {
	ticket := uint64(0)
	if before != nil && r.IntN(2) == 0 {
		ticket = before.ticket
	}
	stale := before != nil && r.IntN(3) == 0
	if stale {
		ticket = before.ticket - 1
	}
	o.move = fmt.Sprintf("renew %s with ticket %d", c.ID, ticket)
	raise := o.last + uint64(r.IntN(100))
	st := o.q.Renew(c.ID, ticket, c.TTL, raise, o.now)
	if (st.State == Gone) != (before == nil || stale) {
		o.failf("unexpected state %v", st.State)
	}
	if st.State == Gone {
		return
	}
	before.expires = later(before.expires, o.now.Add(c.TTL))
	if st.State == Held {
		o.last = max(o.last, raise)
		if st.Lease < c.TTL {
			o.failf("renewed for %v, held for %v", c.TTL, st.Lease)
		}
	}
}

func (o *checker) leave(r *rand.Rand, c Claim, before *seen, left map[string]time.Time) {
	var s Seal
	switch r.IntN(5) {
	case 2:
		s = Seal{Victim: c.ID, By: "ops"} // notifies without sealing
	case 0:
		s = Seal{For: time.Duration(1+r.IntN(9)) * time.Second, Value: "v", Victim: NewID()}
	case 1:
		s = Seal{For: time.Hour, Victim: c.ID, By: "ops"}
	}
	o.move = fmt.Sprintf("leave %s, seal for %v, victim %q", c.ID, s.For, s.Victim)
	held := before != nil && before.held
	st := o.q.Leave(c.ID, 0, s, o.now)
	switch {
	case before == nil && st.State != Gone, before != nil && (st.State == Gone || (st.State == Held) != held):
		o.failf("unexpected previous state %v", st.State)
	case before == nil:
		left[c.ID] = o.now.Add(Tombstone)
		if o.victim == c.ID && s.By == "" {
			o.sealed, o.victim = time.Time{}, ""
		}
	case held && s.Victim == c.ID && !s.Closed():
	case held && s.Victim == c.ID:
		o.seal(before.expires, c.ID)
	case held && s.Closed():
		o.seal(o.now.Add(s.For), "")
	}
	delete(o.here, c.ID)
}

// seal records a seal. Neither of two merged seals ends early.
func (o *checker) seal(until time.Time, victim string) {
	if o.sealed.After(o.now) {
		until, victim = later(o.sealed, until), ""
	}
	o.sealed, o.victim = until, victim
}
