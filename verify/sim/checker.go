package sim

import (
	"maps"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/lease"
)

// checker observes the whole simulation in true time and checks its invariants.
type checker struct {
	w     *world
	names map[string]*lockState

	issued   map[uint64]int // epoch in which each ticket was first issued
	restored int            // last epoch that began with a restored queue
	since    uint64         // start time of that epoch, as a ticket

	grants    map[string]grant // last grant delivered to each claim
	leaves    map[string]int   // epoch in which each claim left
	withdrawn map[string]bool  // claims whose leave was acknowledged; they must not reappear
	durable   map[string]bool  // in strict mode, claims that must not reappear even after a failover
	pending   map[*attempt]bool

	faultyUntil int64         // last time a fault affected the server
	stretched   time.Duration // total backward step of the server clock
	restFrom    int64
	resting     bool
}

type grant struct {
	ticket uint64
	epoch  int
}

// lockState is the checker's view of one lock.
type lockState struct {
	holds []*hold // holds that clients consider valid
	fence uint64  // highest fence used by a client
	epoch int     // epoch of that fence

	holder  string           // holder according to the server
	shares  map[string]int64 // expiry of each share
	ended   int              // number of expired shares
	ticket  uint64           // highest ticket granted in this epoch
	waiting map[string]*place
	issued  uint64 // highest ticket issued to a waiter

	freed      string // why the lock last became free
	lastHolder string // previous holder
	idle       time.Duration
	bound      time.Duration
}

// place is a claim in the server's queue.
type place struct {
	p      *process
	id     string
	claim  lease.Claim
	ticket uint64
	since  int64  // time of the first join
	asked  int64  // time of the latest join
	pushed bool   // the server can notify it
	saw    string // holder at its last poll
}

const (
	checkInterval = 100 * time.Millisecond
	tolerance     = int64(20 * time.Microsecond) // rounding tolerance for clock rate arithmetic
)

func (ck *checker) init(w *world) {
	ck.w = w
	ck.names, ck.grants, ck.withdrawn = make(map[string]*lockState), make(map[string]grant), make(map[string]bool)
	ck.leaves, ck.issued = make(map[string]int), make(map[uint64]int)
	ck.pending, ck.durable = make(map[*attempt]bool), make(map[string]bool)
}

func (ck *checker) lockState(name string) *lockState {
	d := ck.names[name]
	if d == nil {
		d = &lockState{waiting: make(map[string]*place)}
		ck.names[name] = d
	}
	return d
}

// healthy reports whether y's process and the server have been free of faults since y was queued.
// Only such waiters are guaranteed their turn.
func (ck *checker) healthy(y *place) bool {
	p := y.p
	return !p.dead && p.w.now >= p.asleep && !p.isCut() && p.faultyUntil < y.since && ck.faultyUntil < y.since && !ck.w.server.down
}

// Server-side events.

func (ck *checker) before(lock string) {
	d := ck.lockState(lock)
	if holder, _ := ck.w.server.model.Name(lock).Holder(); holder == "" && d.holder != "" {
		d.freed, d.lastHolder, d.holder = "expiry", d.holder, ""
	}
	ck.ended(d, ck.w.server.model.Name(lock))
}

func (ck *checker) after(lock string) {
	d, n := ck.lockState(lock), ck.w.server.model.Name(lock)
	if key := n.KeyWithoutTTL(); key != "" {
		ck.w.fail("%s has a key without expiry: %s", lock, key)
	}
	ck.checkShares(lock, d, n)
	holder, ticket := n.Holder()
	if holder == d.holder {
		return
	}
	had := d.holder
	d.holder = holder
	ck.w.tracef("server: %s has holder %q with ticket %d, %d waiting", lock, holder, ticket, len(n.Waiting()))
	if holder == "" {
		d.freed, d.lastHolder = "release", had
		if len(had) < 22 {
			d.freed = "another library's release" // sends no notification
		}
		return
	}
	if ticket == 0 {
		return // held by another library
	}
	ck.granted(lock, d, holder, ticket)
}

// granted checks a grant made by the server.
func (ck *checker) granted(lock string, d *lockState, id string, ticket uint64) {
	if ck.withdrawn[id] {
		ck.w.fail("%s granted to %s after its leave was acknowledged", lock, id)
	}
	if ticket <= d.ticket {
		ck.w.fail("%s granted with ticket %d after ticket %d", lock, ticket, d.ticket)
	}
	d.ticket = ticket
	for other, y := range d.waiting {
		if other != id && y.ticket < ticket && y.pushed && ck.w.plan.ttls[0] >= 2*time.Second && ck.healthy(y) {
			ck.w.fail("%s granted to %s ahead of earlier healthy waiter %s of %v", lock, id, other, y.p)
		}
	}
	delete(d.waiting, id)
}

// joined checks a join that the server has applied.
func (ck *checker) joined(p *process, lock string, c lease.Claim, r redismodel.Reply) {
	d := ck.lockState(lock)
	_, known := ck.issued[r.Ticket]
	if !known && r.Ticket != 0 {
		ck.issued[r.Ticket] = ck.w.server.epoch
	}
	if ck.withdrawn[c.ID] && (r.State == "held" || r.State == "waiting") {
		ck.w.fail("%s is %s on %s after its leave was acknowledged", c.ID, r.State, lock)
	}
	if c.Final && r.State == "busy" {
		ck.left(lock, c.ID, "")
	}
	if r.State != "waiting" {
		if r.State != "again" && r.State != "held" { // granted removes new holders
			delete(d.waiting, c.ID)
		}
		return
	}
	ck.w.tracef("server: %s waits for %s with ticket %d", c.ID, lock, r.Ticket)
	y := d.waiting[c.ID]
	if y != nil && y.ticket != r.Ticket && y.pushed && ck.healthy(y) && ck.w.plan.ttls[0] >= 2*time.Second {
		ck.w.fail("%s of %v lost ticket %d on %s without a fault", c.ID, p, y.ticket, lock)
	}
	if y == nil || y.ticket != r.Ticket {
		if r.Ticket <= d.issued && !known && c.Age == 0 {
			ck.w.fail("%s queued for %s with ticket %d after ticket %d", c.ID, lock, r.Ticket, d.issued)
		}
		d.issued = max(d.issued, r.Ticket)
		y = &place{p: p, id: c.ID, ticket: r.Ticket, since: ck.w.now, claim: c}
		d.waiting[c.ID] = y
	}
	y.asked, y.pushed = ck.w.now, r.Here > 0
	y.saw = r.Value
	if len(y.saw) > 22 {
		y.saw = y.saw[:22]
	}
}

// left records a leave that the server has applied.
func (ck *checker) left(lock, id, only string) {
	if only == "" {
		delete(ck.lockState(lock).waiting, id)
		ck.leaves[id] = ck.w.server.epoch
	}
}

// newEpoch resets the server-side expectations. If restored is true, an older queue is back,
// including the tickets of entries that had since been removed or granted.
func (ck *checker) newEpoch(restored bool) {
	if ck.disturbed(); restored {
		ck.restored, ck.since = ck.w.server.epoch, uint64(ck.w.server.clock())
		// A released grant may be restored too. When it expires, its process loses its queue
		// positions.
		ck.faultyUntil = ck.w.now + int64(lines.Grant+time.Second)
	}
	clear(ck.withdrawn)
	clear(ck.leaves)
	maps.Copy(ck.withdrawn, ck.durable)
	for lock, d := range ck.names {
		ck.w.server.model.Now = ck.w.server.clock()
		clear(d.waiting)
		d.ticket, d.issued = 0, 0
		n := ck.w.server.model.Name(lock)
		d.holder, _ = n.Holder()
		d.shares = shareExpiries(n)
		d.freed, d.lastHolder = "loss", ""
		if ck.durable[d.holder] {
			ck.w.fail("failover restored %s to %s after a replicated release", lock, d.holder)
		}
	}
}

func (ck *checker) disturbed() { ck.faultyUntil = max(ck.faultyUntil, ck.w.now) }

// Client-side events.

// recordGrant records the epoch of a grant that is being delivered to its process.
func (ck *checker) recordGrant(id string, ticket uint64, epoch int) {
	ck.grants[id] = grant{ticket, epoch}
}

func (ck *checker) asks(a *attempt)   { ck.pending[a] = true }
func (ck *checker) gaveUp(a *attempt) { delete(ck.pending, a) }

func (ck *checker) begins(a *attempt, h *hold) {
	delete(ck.pending, a)
	h.epoch = ck.grants[h.id].epoch
	h.until = h.wk.p.when(h.keeper.Until())
	d := ck.lockState(h.name)
	switch {
	case h.weight < lease.Whole: // fences are ordered only for exclusive holds
	case h.ticket > d.fence || h.epoch < d.epoch:
	case ck.restored > ck.issued[h.ticket], !ck.w.plan.strict && a.claim.Age > 0 && h.ticket < ck.since: // queued before a failover, or backdated to before it
		ck.w.result.Revived++
	default:
		ck.w.fail("%v holds %s with fence %d after fence %d was used", h.wk, h.name, h.ticket, d.fence)
	}
	if h.ticket > d.fence {
		d.fence, d.epoch = h.ticket, h.epoch
	}
	ck.add(h)
}

// add registers a new hold.
func (ck *checker) add(h *hold) {
	d := ck.lockState(h.name)
	ck.checkExclusion(h)
	d.holds = append(d.holds, h)
}

// extended records that a renewal has extended the hold.
func (ck *checker) extended(h *hold) {
	h.until = h.wk.p.when(h.keeper.Until())
	ck.checkExclusion(h)
}

// checkExclusion checks that no valid hold from the same epoch conflicts with h.
func (ck *checker) checkExclusion(h *hold) {
	d := ck.lockState(h.name)
	rest := d.holds[:0]
	for _, o := range d.holds {
		if o.until > ck.w.now || o == h {
			rest = append(rest, o)
		}
	}
	clear(d.holds[len(rest):])
	d.holds = rest
	used := h.weight
	for _, o := range rest {
		if o == h || o.until <= ck.w.now+tolerance {
			continue
		}
		if o.epoch == h.epoch || ck.w.plan.onlyRestarts {
			used += o.weight
		}
		if used <= h.capacity && o.weight < lease.Whole && h.weight < lease.Whole {
			ck.w.result.Together++
			continue
		}
		switch {
		case h.capacity < lease.Whole && used > h.capacity:
			ck.w.fail("weight %d on %s exceeds capacity %d: %s until %.6f s, and %s until %.6f s", used, h.name, h.capacity, o.id, float64(o.until)/1e9, h.id, float64(h.until)/1e9)
		case (o.epoch == h.epoch || ck.w.plan.onlyRestarts) && used > h.capacity:
			ck.w.fail("two holders of %s: %s until %.6f s, and %s until %.6f s", h.name, o.id, float64(o.until)/1e9, h.id, float64(h.until)/1e9)
		default:
			ck.w.result.Overlaps++
		}
	}
}

func (ck *checker) ends(h *hold) {
	d := ck.lockState(h.name)
	for i, o := range d.holds {
		if o == h {
			d.holds = append(d.holds[:i], d.holds[i+1:]...)
			return
		}
	}
}

// lost checks that a loss was justified and reported on time.
func (ck *checker) lost(h *hold, loss *lease.Loss) {
	p := h.wk.p
	if late := ck.w.now - h.until; late > int64(time.Millisecond) && p.faultyUntil < h.until-int64(2*time.Second) {
		ck.w.fail("%v was notified %v late of losing %s", h.wk, time.Duration(late), h.name)
	}
	if loss.Why == lease.Vanished && h.epoch == ck.w.server.epoch && !h.missed && ck.w.now < h.until {
		ck.w.fail("%v found %s missing %v before its lease expired", h.wk, h.name, time.Duration(h.until-ck.w.now))
	}
}

// leaveAcked records an acknowledged leave. If durable is true, all replicas acknowledged it too.
func (ck *checker) leaveAcked(lock, id string, durable bool) {
	s := ck.w.server
	if durable && ck.w.plan.strict {
		ck.durable[id] = true
	}
	if at, left := ck.leaves[id]; !left || at != s.epoch {
		return // the leave may have been lost with its epoch
	}
	s.model.Now = s.clock()
	n := s.model.Name(lock)
	holder, _ := n.Holder()
	present := holder == id || shareExpiries(n)[id] != 0
	for _, p := range n.Waiting() {
		present = present || p.ID == id
	}
	if present && ck.faultyUntil < ck.w.now-int64(time.Minute) {
		ck.w.fail("%s left %s but is still on the server", id, lock)
	}
	ck.withdrawn[id] = true
}

func (ck *checker) abandoned(id string) {
	for a := range ck.pending {
		if a.claim.ID == id {
			delete(ck.pending, a)
		}
	}
}

// checkLiveness runs periodically and checks that no waiter sleeps for long while its lock is free.
func (ck *checker) checkLiveness() {
	w, s := ck.w, ck.w.server
	if w.over {
		return
	}
	ck.checkRequeued()
	for _, lock := range w.names {
		if w.plan.shares {
			break // these waiters poll continuously; next checks that they finish
		}
		s.model.Now = s.clock()
		ck.before(lock)
		d, n := ck.lockState(lock), s.model.Name(lock)
		y := ck.firstHealthy(d)
		if y == nil || s.down || !ck.fits(n, y) {
			d.idle, d.bound = 0, 0
			continue
		}
		d.idle += checkInterval
		if d.bound = max(d.bound, ck.bound(d, n, y)); d.idle > d.bound {
			w.fail("%s has been free for %v (%s) while %s of %v sleeps; limit %v", lock, d.idle, d.freed, y.id, y.p, d.bound)
		}
	}
	ck.next()
}

// checkRequeued checks that waiters rejoin the queue after their process recovers from a fault.
func (ck *checker) checkRequeued() {
	w, settled := ck.w, int64(6*time.Second)
	if w.plan.ttls[0] < 10*time.Second || w.server.down {
		return // a shorter grant can expire unnoticed
	}
	for _, p := range w.procs {
		if p.dead || p.sub == nil || p.faultyUntil+settled > w.now {
			continue
		}
		for k, wt := range p.waiters {
			n := w.server.model.Name(k.Name)
			if y := ck.lockState(k.Name).waiting[k.ID]; y != nil && y.asked < ck.faultyUntil {
				continue // its last response predates the server fault
			}
			if holder, _ := n.Holder(); wt.poll == nil && !k.Held() && holder != k.ID && shareExpiries(n)[k.ID] == 0 && n.Rank(k.ID) < 0 && ck.faultyUntil < wt.began && wt.began+settled < w.now {
				w.fail("%s of %v has been waiting since %.3f s but is not queued on %s", k.ID, p, float64(wt.began)/1e9, k.Name)
			}
		}
	}
}

// firstHealthy returns the first healthy waiter that is blocked in Wait.
func (ck *checker) firstHealthy(d *lockState) *place {
	var first *place
	for _, y := range d.waiting {
		if ck.healthy(y) && (first == nil || y.ticket < first.ticket) {
			for k := range y.p.waiters {
				if k.ID == y.id {
					first = y
				}
			}
		}
	}
	return first
}

// bound returns how long the lock may stay free, which depends on how it became free.
func (ck *checker) bound(d *lockState, n redismodel.Name, y *place) time.Duration {
	bound := checkInterval + 4*(ck.w.plan.delay+ck.w.plan.jitter)
	bound += time.Duration(n.Rank(y.id)+1) * checkInterval // polls are staggered by position
	if ck.w.plan.strict {
		bound += waitTimeout // a process's first waiter may be waiting for unavailable replicas
	}
	polling := make(map[string]bool) // the lock is reserved for each polling process in turn
	for _, q := range n.Waiting() {
		if e, _ := n.Entry(q.ID); e.Mode == "p" && !polling[e.Channel] {
			polling[e.Channel] = true
			bound += 3500 * time.Millisecond
		}
	}
	if ck.w.plan.gaps || ck.w.plan.foreign > 0 {
		bound += 400 * time.Millisecond
	}
	switch {
	case n.Taken() && (ck.unhealthyAhead(d, y) > 0 || ck.behindUnreachable(n, y)):
		// A queued writer that dies behind readers goes unnoticed until the next poll.
	case d.freed == "release" && y.pushed && ck.unhealthyAhead(d, y) < 3: // the tight bound applies with up to two faulty processes ahead
		return bound
	case d.freed != "release" && d.lastHolder != "" && d.lastHolder == y.saw:
		return bound + 200*time.Millisecond
	}
	// The waiter's timer may be set for a later expiry: that of a previous holder, or of one that
	// released early.
	return bound + ck.w.plan.maxTTL + 3*time.Second
}

// unhealthyAhead counts the processes ahead of y that may miss a notification.
func (ck *checker) unhealthyAhead(d *lockState, y *place) int {
	some := make(map[*process]bool)
	for _, o := range d.waiting {
		if o.ticket < y.ticket && !ck.healthy(o) {
			some[o.p] = true
		}
	}
	return len(some)
}

// next schedules the next liveness check or ends the run.
func (ck *checker) next() {
	w := ck.w
	end := int64(w.plan.end)
	if w.now < end || len(ck.pending) > 0 {
		const recoveryLimit = 150 * time.Second
		if w.now > end+int64(recoveryLimit+w.plan.maxTTL+ck.stretched+20*time.Second) {
			for a := range ck.pending {
				w.fail("%v has been acquiring %s since %.3f s, although faults ended at %v", a.wk, a.name, float64(a.began)/1e9, w.plan.faultsEnd)
				return
			}
		}
		w.after(checkInterval, ck.checkLiveness)
		return
	}
	if ck.restFrom == 0 {
		ck.restFrom = w.now
	}
	if w.now < ck.restFrom+int64(w.plan.maxTTL+10*time.Second) {
		w.after(checkInterval, ck.checkLiveness)
		return
	}
	ck.resting = true
}

// checkIdle checks that no state has leaked after all activity has stopped.
func (ck *checker) checkIdle() {
	s := ck.w.server
	for lock, q := range s.queues {
		if q.Advance(time.UnixMicro(s.clock())); len(q.Claims) > 0 && ck.stretched == 0 {
			ck.w.fail("after the run, claim %s remains on %s", q.Claims[0].ID, lock)
		}
	}
	for _, lock := range ck.w.names {
		s.model.Now = s.clock()
		n := s.model.Name(lock)
		if holder, _ := n.Holder(); holder != "" && ck.stretched == 0 {
			ck.w.fail("after the run, %s is still held by %s", lock, holder)
		}
		if len(n.Waiting()) > 0 {
			for _, q := range n.Waiting() {
				if p := ck.alive(n, q.ID); p != nil {
					ck.w.fail("after the run, %s of live process %v is still queued on %s", q.ID, p, lock)
				}
			}
		}
	}
	for _, p := range ck.w.procs {
		if n := p.book.Waiters(); n > 0 {
			ck.w.fail("after the run, %d claims are still waiting in %v", n, p)
		}
	}
}

// alive returns the process that owns the queued claim, or nil if it has died.
func (ck *checker) alive(n redismodel.Name, id string) *process {
	e, _ := n.Entry(id)
	for _, p := range ck.w.procs {
		if !p.dead && e.Channel == p.channel {
			return p
		}
	}
	return nil
}
