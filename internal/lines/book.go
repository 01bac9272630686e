// Package lines is what one process knows about the claims that it has on a Redis server: where each stands, when a grant that it is told
// of counts, and when a waiting claim asks again because a message may have been lost.
//
// A [Book] is told what happens, when, and says what is to be done. It has no clock, does no I/O, starts nothing and is not safe for
// concurrent use: redisstore guards it with a mutex and sleeps in its place, and the simulator plays it on a clock of its own.
package lines

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

const (
	// Grant is the longest lease of a lock that is handed over; GRANT in line.lua.
	Grant = 5 * time.Second

	// net is how long a waiting claim trusts that it is told. A message can be lost, a release may lack the right to send one, and a
	// process that was silent for too long has lost its places.
	net = 10 * time.Second

	// later is how much later those look who stand one place further behind: one that looks is enough to hand a free lock on.
	later = 100 * time.Millisecond
)

// Book has the claims that its process has joined and not left, also those that hold: a lock that is handed to any other claim is given
// back.
type Book struct {
	// Wake is called when a claim's standing, or the time at which it asks again, has changed.
	Wake func(*Claim)

	// Changed is called when a name gets its first claim, and when it has lost its last one.
	Changed func(name string)

	// Random draws from [0, n); nil is by chance.
	Random func(n int64) int64

	// Unsure: an answer says more than a message can, so a claim that is handed the lock asks.
	Unsure bool

	claims map[string]*Claim // by name, the latest one first
}

// Claim is one that the process has joined and not left. What only a waiting claim needs is in waiting: a process may hold a hundred thousand
// locks.
type Claim struct {
	ID, Name string
	Ticket   uint64
	Asked    lease.Instant // its standing dates from the call that was sent then
	Until    lease.Instant // held: the lease is over then at the latest
	Doubt    bool          // a copy of a join may still be on its way
	Batched  bool          // acquired without contention, so a batch can probably release it
	Gone     bool          // not known any more

	state lease.State
	room  uint8
	rev   uint64        // of its standing
	news  lease.Instant // the last message about it, or its name; an answer to an earlier call may be from before that
	waits *waiting      // nil: the claim does not wait
	next  *Claim        // of the same name
}

// waiting is what is known of a claim that waits.
type waiting struct {
	claim lease.Claim    // as it was last asked for
	last  lease.Standing // as last heard
	told  bool           // the server that gave last can tell this process when it is the claim's turn
	polls bool           // no message comes: the first claim of the name asks for all of this process
	look  lease.Instant  // it asks then at the latest
}

// Held reports whether the claim has the lock.
func (k *Claim) Held() bool { return k.state == lease.Held }

// Waits reports whether the claim has a place.
func (k *Claim) Waits() bool { return k.waits != nil }

func (k *Claim) standing() (st lease.Standing) {
	if k.Held() {
		st.Lease = k.Until.Sub(k.Asked)
	} else if k.waits != nil {
		st = k.waits.last
	}
	st.State, st.Ticket, st.Room, st.Asked, st.Rev = k.state, k.Ticket, int(k.room), k.Asked, k.rev
	return st
}

// Answer is what a join was answered, as far as a Book must know it.
type Answer struct {
	lease.Standing

	Told    bool // the server can tell this process when it is the claim's turn, by the subscription that it has now
	Foreign bool // the holder sends no message when it goes, or has no end
}

// Used reports whether the name has a claim.
func (b *Book) Used(name string) bool { return b.claims[name] != nil }

// Empty reports whether no name has one.
func (b *Book) Empty() bool { return len(b.claims) == 0 }

// Claim returns the claim, or nil.
func (b *Book) Claim(name, id string) *Claim {
	for k := b.claims[name]; k != nil; k = k.next {
		if k.ID == id {
			return k
		}
	}
	return nil
}

// Enroll notes the claim before its join is sent: a message about it may come before the join's answer.
func (b *Book) Enroll(name, id string) *Claim {
	if k := b.Claim(name, id); k != nil {
		return k
	}
	if b.claims == nil {
		b.claims = make(map[string]*Claim)
	}
	k := &Claim{ID: id, Name: name, next: b.claims[name]}
	b.claims[name] = k
	if k.next == nil {
		b.Changed(name)
	}
	return k
}

// Sent says of a join that has returned whether a copy of it may still be on its way: if it failed, or took so long that the client may
// have sent it twice.
func (k *Claim) Sent(failed bool, took, once time.Duration) {
	if failed || took >= once {
		k.Doubt = true
	}
}

// Arrive lets a claim wait in this process, where the server has no queue. It reports how many wait before it, or that most already do.
func (b *Book) Arrive(k *Claim, c lease.Claim) (ahead int, full bool) {
	for o := k.next; o != nil; o = o.next {
		if o.waits != nil {
			ahead++
		}
	}
	if k.waits == nil && c.MaxWaiters > 0 && ahead >= c.MaxWaiters {
		return 0, true
	}
	if k.waits == nil {
		k.waits = new(waiting)
	}
	return ahead, false
}

// Learn takes in what the join of c has answered and returns the claim's standing.
func (b *Book) Learn(k *Claim, c lease.Claim, a Answer, now lease.Instant) lease.Standing {
	st := a.Standing
	overtaken := st.Asked < k.news
	switch {
	case k.Gone, st.Asked < k.Asked:
		return st // it has left meanwhile, or a later call was answered before
	case st.State == lease.Waiting && overtaken && k.Held():
		return k.standing() // the lock was handed over after this answer
	case st.State != lease.Held && st.State != lease.Waiting:
		if !k.Held() {
			b.strike(k)
		}
		return st
	}
	if st.Ticket == k.Ticket {
		st.Room = int(k.room) // the server does not keep it
	}
	if st.State == lease.Waiting {
		if k.waits == nil {
			k.waits = new(waiting)
		}
		w := k.waits
		w.claim, w.last = c, st
		w.told = a.Told && !overtaken && !b.Unsure // mutant: strict-confirms-message
		in, polls := b.again(a)
		w.polls = polls
		if !overtaken { // mutant: overtaken-answer
			w.look = now.Add(in)
		}
	}
	b.become(k, st)
	st.Rev = k.rev
	return st
}

// again is how long a waiting claim sleeps if it hears nothing: until the lease or the seal is over that it waits for. It polls where no process
// tells it when the lock is free, or where that is free and kept for others.
func (b *Book) again(a Answer) (in time.Duration, polls bool) {
	left := a.Left
	if a.Seal.Closed() {
		left = a.Seal.For
	}
	if !a.Told || a.Foreign || a.Holder == nil && !a.Seal.Closed() { // mutant: look-after-foreign-holder
		return b.PollTime(), true
	}
	return min(left, net) + time.Duration(max(a.Ahead-1, 0))*later + b.jitter(2*time.Millisecond, 5*time.Millisecond), false // mutant: wake-at-lease-end
}

// become gives the claim a standing.
func (b *Book) become(k *Claim, st lease.Standing) {
	k.state, k.Ticket, k.room, k.Asked = st.State, st.Ticket, uint8(st.Room), st.Asked
	if k.Held() {
		k.Until, k.waits = st.Asked.Add(st.Lease), nil
	}
	if rev := revOf(st); rev != k.rev {
		k.rev = rev
		b.Wake(k)
		b.turn(k.Name) // mutant: next-poller-wakes
	}
}

// revOf is a digest of what a caller that waits wants to hear about. It is never 0: that is the Rev of a caller that has heard nothing.
func revOf(st lease.Standing) uint64 {
	rev := 16*st.Ticket + 2*uint64(st.State) + 1
	if st.Seal.Closed() {
		rev++
	}
	return rev
}

// first is the earliest claim that polls. It does so for all others of the name.
func (b *Book) first(name string) (first *Claim) {
	for k := b.claims[name]; k != nil; k = k.next {
		if k.waits != nil && k.waits.polls {
			first = k
		}
	}
	return first
}

// turn lets the claim see that it is the first, if it is now.
func (b *Book) turn(name string) {
	if k := b.first(name); k != nil {
		b.Wake(k)
	}
}

// Check returns where the claim stands, and when it asks again, with what.
func (b *Book) Check(k *Claim) (st lease.Standing, due lease.Instant, c lease.Claim) {
	switch {
	case k.Gone:
		return lease.Standing{State: lease.Gone, Rev: revOf(lease.Standing{})}, lease.Never, c
	case k.waits == nil:
		return k.standing(), lease.Never, c
	case k.waits.polls && b.first(k.Name) != k:
		return k.standing(), k.waits.look.Add(net), k.waits.claim
	}
	return k.standing(), k.waits.look, k.waits.claim
}

// Given takes in the message that the lock is given to a claim of this process. It reports whether the claim is not known here, so that
// the lock must be given back.
//
// The lock was given after the server had answered the claim's last join, so its lease counts from when that was sent. That holds only for
// the ticket of that answer, and only if the message comes from the server that gave it: over a fail-over or a restart, the two belong to
// different histories. In any other case the claim asks.
func (b *Book) Given(name, id string, ticket uint64, lasts time.Duration, now lease.Instant) (back bool) {
	k := b.Claim(name, id)
	switch {
	case k == nil: // mutant: unwanted-grant-dropped
		return true
	case k.waits == nil, !k.waits.told, ticket != k.Ticket: // mutant: grant-ticket
		b.tell(k, 0, now)
		return false
	}
	k.news = now
	lasts = min(lasts, k.waits.claim.TTL, Grant) // any client with the right to publish can send one
	st := lease.Standing{State: lease.Held, Ticket: ticket, Room: int(k.room), Lease: lasts}
	st.Asked = k.Asked // mutant: grant-date
	b.become(k, st)
	return false
}

// News is any other message: the claim asks where it stands, or all of the name do, if it is not known here.
func (b *Book) News(name, id string, now lease.Instant) {
	if k := b.Claim(name, id); k != nil {
		b.tell(k, 10*time.Millisecond, now)
		return
	}
	for k := b.claims[name]; k != nil; k = k.next {
		b.tell(k, 100*time.Millisecond, now)
	}
}

// Subscribed says that messages about those names come by another connection from now on, or that some may have been lost. Each claim asks
// where it stands, soon, but not all at once: the server may be another.
func (b *Book) Subscribed(of func(name string) bool, now lease.Instant) {
	spread := min(20*time.Millisecond+time.Duration(len(b.claims))*100*time.Microsecond, 2*time.Second)
	for _, name := range slices.Sorted(maps.Keys(b.claims)) { // in one order: a Random that is seeded plays one game
		if !of(name) {
			continue
		}
		for k := b.claims[name]; k != nil; k = k.next {
			if k.waits != nil {
				k.waits.told = false // mutant: grant-server
			}
			b.tell(k, spread, now) // mutant: subscription-look
		}
	}
}

// tell lets the claim ask within that time, also if an answer to an earlier call comes first.
func (b *Book) tell(k *Claim, within time.Duration, now lease.Instant) {
	k.news = now
	if w := k.waits; w != nil {
		w.look, w.polls = min(w.look, now.Add(b.jitter(0, within))), false
		b.Wake(k)
	}
}

// Released says that the lock was given back here: the next one of this process can have it at once, where the server has no queue.
func (b *Book) Released(name string, now lease.Instant) {
	if k := b.first(name); k != nil {
		b.tell(k, 0, now)
	}
}

// Renewed takes in what a renewal sent at asked was answered.
func (b *Book) Renewed(name string, t lease.Token, st lease.Standing, asked lease.Instant) {
	k := b.Claim(name, t.ID)
	if k == nil && st.State == lease.Held {
		// Another process's hold that goes on here. Its joins are not known to this one.
		k = b.Enroll(name, t.ID)
		k.Doubt, k.state, k.Ticket, k.Asked = true, lease.Held, t.Ticket, asked
	}
	switch {
	case k == nil || !k.Held() || k.Ticket != t.Ticket:
	case st.State == lease.Held:
		k.Until = max(k.Until, asked.Add(st.Lease))
	case st.State == lease.Gone:
		b.strike(k)
	}
}

// Forget strikes a claim out that leaves, and reports whether it waited. With a ticket it does so only if the claim holds with that one,
// or was found to: it may have come back with another.
func (b *Book) Forget(name, id string, ticket uint64, found bool) (k *Claim, waited bool) {
	k = b.Claim(name, id)
	if k == nil || ticket != 0 && (k.Ticket != ticket || !k.Held() && !found) {
		return nil, false
	}
	waited = k.Waits()
	b.strike(k)
	return k, waited
}

func (b *Book) strike(k *Claim) {
	if b.claims[k.Name] = b.claims[k.Name].without(k); b.claims[k.Name] == nil {
		delete(b.claims, k.Name)
		b.Changed(k.Name)
	}
	k.Gone, k.waits, k.next = true, nil, nil
	b.Wake(k)
	b.turn(k.Name)
}

// without returns the list that begins with k, less the claim that is gone.
func (k *Claim) without(gone *Claim) *Claim {
	if k == gone {
		return k.next
	}
	k.next = k.next.without(gone)
	return k
}

// Remember says what a leave of the claim (nil: one that is not known here) writes for a join that comes later: a copy may be on its way if
// the claim is another process's, was left before, or is in doubt; else only if the server does not find it.
func Remember(k *Claim) string {
	if k != nil && !k.Doubt { // mutant: doubt-leaves-tombstone
		return "absent"
	}
	return "always"
}

// Prune removes abandoned claims: holds and failed joins whose lease expired over a minute ago.
func (b *Book) Prune(now lease.Instant) {
	var over []*Claim
	for _, k := range b.claims {
		for ; k != nil; k = k.next {
			if !k.Waits() && k.Until != 0 && k.Until.Add(time.Minute) < now {
				over = append(over, k)
			}
		}
	}
	slices.SortFunc(over, func(x, y *Claim) int { return cmp.Compare(x.ID, y.ID) })
	for _, k := range over {
		b.strike(k)
	}
}

// Lasting returns the names that are held here for longer than until, and the end of that lease.
func (b *Book) Lasting(until lease.Instant) map[string]lease.Instant {
	lasting := make(map[string]lease.Instant)
	for name, k := range b.claims {
		for ; k != nil; k = k.next {
			if k.Held() && k.Until > until {
				lasting[name] = max(lasting[name], k.Until)
			}
		}
	}
	return lasting
}

// Waiters is how many claims of the process wait.
func (b *Book) Waiters() (n int) {
	for _, k := range b.claims {
		for ; k != nil; k = k.next {
			if k.Waits() {
				n++
			}
		}
	}
	return n
}

// PollTime is the pause of those who are told nothing.
func (b *Book) PollTime() time.Duration { return b.jitter(50*time.Millisecond, 100*time.Millisecond) }

func (b *Book) jitter(least, spread time.Duration) time.Duration {
	if spread == 0 {
		return least
	}
	if b.Random == nil {
		return least + rand.N(spread)
	}
	return least + time.Duration(b.Random(int64(spread)))
}
