package redlatch

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// keeping renews everything that a Locker holds, and what waits where waiting claims
// expire. One timer looks after all of it, ordered by what is due next, and a goroutine
// runs for each batch that is on its way: a hold costs no goroutine, timer or
// connection.
type keeping struct {
	l *Locker

	mu       sync.Mutex
	due      dueHeap
	backlogs map[time.Duration]*backlog // by how long a renewal may take
	open     map[*hold]struct{}         // all that are not released
	timer    *time.Timer
	fires    lease.Instant // when the timer does; Never: it does not run
	closed   bool
	work     sync.WaitGroup
	leaving  sync.WaitGroup // releases: one that has begun is not in open any more
	deaf     func()         // ends the store's notices
}

// kept is a claim that is kept. Its fields are keeping.mu's, but for those that never change.
type kept struct {
	name   string // as the store knows it
	id     string
	ticket uint64
	by     *Owner
	keeper lease.Keeper
	hold   *hold // nil: a waiting claim

	lateTold bool // since the last renewal that was acknowledged
	lostTold bool
	byOwner  bool // its holder has asked for a renewal: the store may keep it for longer than others want it
	released bool // or given up: no renewal may follow its leave
	queued   bool // in a backlog

	notBefore lease.Instant // earliest renewal after a backdated response

	look   lease.Instant // not 0: then the store is asked whether it still has the hold
	next   lease.Instant
	at     int // in the heap; -1: not in it
	flying int // renewals on their way
	landed chan struct{}
	byHand context.CancelCauseFunc // ends those of them that the holder has asked for; nil: there are none
	notice *lease.Seal             // a message says that it was broken
}

const longNap = time.Second // timers stand still while the machine sleeps: never trust one for longer

func (e *kept) token() lease.Token { return lease.Token{ID: e.id, Ticket: e.ticket, Owner: *e.by} }

func (e *kept) holder() *lease.Holder { return &lease.Holder{ID: e.id, Ticket: e.ticket, Owner: *e.by} }

func (k *keeping) init(l *Locker) {
	k.l = l
	k.fires = lease.Never
	k.backlogs, k.open = make(map[time.Duration]*backlog), make(map[*hold]struct{})
	k.deaf = l.store.Notify(k.hear)
}

// hear is told by the store that somebody has broken a claim, or that any may be gone. A
// message proves nothing: the store is asked at once, and its answer counts.
func (k *keeping) hear(n driver.Notice) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n == (driver.Notice{}) {
		all := make([]*kept, 0, len(k.open))
		for h := range k.open {
			all = append(all, &h.kept)
		}
		k.doubt(all)
		return
	}
	if n.Free {
		return
	}
	for h := range k.open {
		if e := &h.kept; e.id == n.ID && e.name == n.Name {
			e.notice = &n.Seal
			k.doubt([]*kept{e})
			return
		}
	}
}

// doubt finds out whether those holds are still there. It asks again where there is no answer: a server that has just become the master may
// not answer yet, and the next renewal may be hours away.
func (k *keeping) doubt(all []*kept) {
	k.work.Go(func() {
		for fails := 1; ; fails++ {
			var silent []*kept
			for some := range slices.Chunk(all, batchSize) {
				silent = append(silent, k.ask(some)...)
			}
			if len(silent) == 0 || !elapsed.Pause(k.l.ctx, backoff(fails)) {
				return
			}
			all = silent
		}
	})
}

// ask asks for as little time as there is, which is less than any lease has, so that a hold
// which shall not be renewed is not. It returns those about which there is no answer.
func (k *keeping) ask(some []*kept) (silent []*kept) {
	var refs []driver.Ref
	var limit time.Duration
	k.mu.Lock()
	some = slices.DeleteFunc(some, func(e *kept) bool { return e.released || e.keeper.Lost() != nil })
	for _, e := range some {
		e.flying++
		refs = append(refs, driver.Ref{Name: e.name, Token: e.token(), TTL: k.l.features.MinTTL}) // mutant: notice-no-renewal
		limit = max(limit, lease.AttemptTimeout(e.keeper.TTL()))
	}
	k.mu.Unlock()
	if len(refs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	outcomes := k.l.store.Renew(ctx, refs)
	var lost []*kept
	k.mu.Lock()
	for i, e := range some {
		out := outcomes[i]
		if out.Err == nil && out.State != lease.Held && k.settle(e, e.keeper.Gone(elapsed.Now(), k.loss(e, out.Standing))) { // mutant: notice-is-no-proof
			lost = append(lost, e)
		}
		if out.Err != nil {
			silent = append(silent, e)
		}
		e.land()
	}
	k.mu.Unlock()
	tellLost(lost)
	return silent
}

func (k *keeping) lossOf(e *kept, st lease.Standing) lease.Loss {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.loss(e, st)
}

// loss is why e is gone: what the store keeps of it, or else what was heard.
func (k *keeping) loss(e *kept, st lease.Standing) lease.Loss {
	loss := k.l.lossOf(st, e.id)
	by := e.notice
	if by == nil && loss.Why == lease.Vanished && e.hold != nil && (e.hold.shared || e.hold.slots > 0) {
		by = &st.Seal // it stands for all who were broken, and names two of them // mutant: broken-readers-told
	}
	if loss.Why != lease.Broken && by != nil && by.By != "" { // mutant: break-reason
		return lease.Loss{Why: lease.Broken, By: by.By, Reason: by.Reason}
	}
	return loss
}

func (k *keeping) add(e *kept) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := elapsed.Now()
	if e.hold != nil {
		k.open[e.hold] = struct{}{}
		e.keeper.Began(now) // mutant: hold-begins-late
	}
	if len(k.open) > batchSize { // what was taken together is not renewed in one burst
		e.keeper.Spread(rand.Float64())
	}
	k.schedule(e, e.keeper.Tick(now))
	k.start()
}

// waiter keeps a waiting claim alive from its last join on.
func (k *keeping) waiter(a *attempt, st lease.Standing) {
	if a.kept != nil && a.kept.ticket == st.Ticket {
		return
	}
	k.drop(a.kept)
	st.Lease = a.o.TTL
	e := a.keep(st, lease.Terms{TTL: a.o.TTL})
	a.kept = &e
	k.add(a.kept)
}

// drop ends the keeping of a waiting claim.
func (k *keeping) drop(e *kept) {
	if e == nil {
		return
	}
	k.release(e, nil)
}

// start sees to it that the timer fires in time for what is due next. One that fires for nothing costs less than to stop it for each short
// hold.
func (k *keeping) start() {
	if k.due.Len() == 0 || k.due[0].next >= k.fires || k.closed {
		return
	}
	now := elapsed.Now()
	nap := min(k.due[0].next.Sub(now), longNap) // mutant: short-timers
	if now.Add(nap) >= k.fires {
		return
	}
	k.fires = now.Add(nap)
	if k.timer == nil {
		k.timer = time.AfterFunc(nap, k.pass)
		return
	}
	k.timer.Reset(nap)
}

// pass is what the timer does.
func (k *keeping) pass() {
	k.mu.Lock()
	if k.closed {
		k.mu.Unlock()
		return
	}
	k.work.Add(1)
	defer k.work.Done()
	k.fires = lease.Never
	lost := k.catchUp(elapsed.Now())
	k.mu.Unlock()

	tellLost(lost)
}

// catchUp does what is due. It returns the holds whose end must be told now.
func (k *keeping) catchUp(now lease.Instant) (lost []*kept) {
	for k.due.Len() > 0 && k.due[0].next <= now {
		e := k.due[0]
		o := e.keeper.Tick(now)
		if renewal(e, o) <= now {
			k.queue(e)
		}
		if k.settle(e, o) {
			lost = append(lost, e)
		}
	}
	for _, b := range k.backlogs {
		k.send(b, now)
	}
	k.start()
	return lost
}

// renewal is when the next one goes out: a little early, together with the others of a moment. That is well below the pause after a failed
// one.
func renewal(e *kept, o lease.Order) lease.Instant {
	if o.Renew == lease.Never || e.queued {
		return lease.Never
	}
	early := min(e.keeper.TTL()/50, 200*time.Millisecond)
	at := o.Renew.Add(-early)
	at -= at % lease.Instant(early/2)
	at = max(at, e.notBefore)
	if e.look != 0 { // mutant: turn-look
		return min(e.look, at)
	}
	return at
}

// schedule puts e where its order says.
func (k *keeping) schedule(e *kept, o lease.Order) {
	next := min(o.Stop, renewal(e, o))
	e.next = next
	switch {
	case next == lease.Never && e.at >= 0:
		heap.Remove(&k.due, e.at)
	case next == lease.Never:
	case e.at >= 0:
		heap.Fix(&k.due, e.at)
	default:
		heap.Push(&k.due, e)
	}
}

// settle schedules e and reports whether its holder must now be told of a loss.
func (k *keeping) settle(e *kept, o lease.Order) bool {
	k.schedule(e, o)
	if o.Lost == nil || e.lostTold || e.hold == nil {
		return false
	}
	e.lostTold = true
	return true
}

// tellLost ends the contexts. The observer hears of it elsewhere: it may be slow, or ask
// about the hold, and this is where the next one's end is waited for.
func tellLost(lost []*kept) {
	for _, e := range lost {
		e.hold.lose(*e.keeper.Lost()) // mutant: observer-goroutine
	}
	for _, e := range lost {
		e.hold.l.tidings.tell(func() { e.hold.tellLost(*e.keeper.Lost()) })
	}
}

// land takes the answers in.
func (k *keeping) land(batch []*kept, refs []driver.Ref, outcomes []driver.Outcome, sent lease.Instant) {
	k.mu.Lock()
	now := elapsed.Now()
	var lost []*kept
	var renewed, late []Event
	for i, e := range batch {
		before, isLate := e.keeper.Until(), e.keeper.Late(now) && !e.lateTold
		o := k.feed(e, refs[i], outcomes[i], now, sent)
		if e.keeper.Until() > before && e.hold != nil && o.Lost == nil {
			renewed = append(renewed, Event{Name: e.hold.shown(), Fence: e.hold.fence, Slack: before.Sub(now)})
		}
		if isLate && e.hold != nil && o.Lost == nil {
			late = append(late, Event{Name: e.hold.shown(), Fence: e.hold.fence, Slack: before.Sub(now), Err: outcomes[i].Err})
		}
		e.lateTold = outcomes[i].Err != nil && (e.lateTold || isLate)
		if k.settle(e, o) {
			lost = append(lost, e)
		}
		e.land()
	}
	lost = append(lost, k.catchUp(now)...)
	k.mu.Unlock()

	tellLost(lost)
	for _, e := range late {
		k.l.tidings.tell(func() { k.l.cfg.Observer.late(e) })
	}
	for _, e := range renewed {
		k.l.cfg.Observer.renewed(e)
	}
}

func (k *keeping) feed(e *kept, ref driver.Ref, out driver.Outcome, now, sent lease.Instant) lease.Order {
	switch {
	case out.Err != nil:
		return e.keeper.Failed(now, sent, out.Err) // mutant: renewal-needs-answer
	case out.State != lease.Held && (e.hold != nil || out.State != lease.Waiting):
		return e.keeper.Gone(now, k.loss(e, out.Standing))
	}
	from, length := proven(out.Standing, sent, ref.TTL)
	if from < sent {
		e.notBefore = sent.Add(lease.AttemptTimeout(ref.TTL) / 4)
	}
	return e.keeper.Renewed(now, from, min(length, ref.TTL)) // mutant: trust-from-send
}

// proven returns the start and length of the lease that an acknowledged renewal proves.
func proven(st lease.Standing, sent lease.Instant, ttl time.Duration) (lease.Instant, time.Duration) {
	return min(sent, cmp.Or(st.Asked, sent)), cmp.Or(st.Lease, ttl)
}

// land says that one of e's renewals is not on its way any more.
func (e *kept) land() {
	e.flying--
	if e.flying == 0 && e.landed != nil {
		close(e.landed)
		e.landed = nil
	}
}

// renewNow renews one hold for its holder, for ttl from now on.
func (k *keeping) renewNow(ctx context.Context, e *kept, ttl time.Duration) error {
	k.tick(e)
	if lost := e.hold.lostError(); lost != nil {
		return lost // the store may have it still: it would keep it for longer, and for nobody
	}
	k.mu.Lock()
	if e.released {
		k.mu.Unlock()
		return ErrNotHeld
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	others := e.byHand
	e.byHand = func(cause error) {
		cancel(cause)
		if others != nil {
			others(cause)
		}
	}
	e.flying++
	e.byOwner = true
	e.keeper.Asked(elapsed.Now(), ttl) // mutant: refused-renewal-once
	k.mu.Unlock()

	refs := []driver.Ref{{Name: e.name, Token: e.token(), TTL: ttl}}
	sent := elapsed.Now()
	outcomes := k.l.store.Renew(ctx, refs)
	k.land([]*kept{e}, refs, outcomes, sent)
	k.mu.Lock()
	if e.flying == 0 {
		e.byHand = nil
	}
	if out := outcomes[0]; out.Err == nil && out.State == lease.Held {
		e.keeper.Raise(ttl) // not before: a store may refuse so much, and would refuse it each time
	}
	k.mu.Unlock()

	if lost := e.hold.lostError(); lost != nil {
		return lost
	}
	if err := outcomes[0].Err; err != nil {
		if errors.Is(err, context.Canceled) && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return storeError(ctx, err)
	}
	return nil
}

// succeed keeps heir in the place of e, whose holder has released it, and reports whether it could: what is known of the hold must be fresh.
// At look the store is asked.
func (k *keeping) succeed(e, heir *kept, terms lease.Terms, now, look lease.Instant) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if e.released || e.flying > 0 || e.notice != nil || e.byOwner {
		return false
	}
	next := e.keeper.Next(terms, now)
	if next == nil {
		return false
	}
	heir.keeper = *next
	e.keeper.Released()
	e.released = true
	delete(k.open, e.hold)
	k.open[heir.hold] = struct{}{}
	heir.look = look
	heir.at, e.at = e.at, -1
	if heir.at >= 0 {
		k.due[heir.at] = heir
	}
	k.schedule(heir, heir.keeper.Tick(now))
	k.start()
	return true
}

// release ends e's keeping, and its hold's context with that cause, and returns when no
// renewal of it is on its way, which is at most one attempt's time. It reports whether the
// hold was trusted until then.
func (k *keeping) release(e *kept, cause error) bool {
	k.mu.Lock()
	now := elapsed.Now()
	o := e.keeper.Tick(now)
	trusted := o.Lost == nil && now < e.keeper.Until()
	lost := k.settle(e, o)
	e.keeper.Released()
	e.released = true
	delete(k.open, e.hold)
	if e.byHand != nil {
		e.byHand(ErrNotHeld) // such a renewal has all the time that its caller gives it
	}
	k.schedule(e, lease.Order{Renew: lease.Never, Stop: lease.Never})
	var landed chan struct{}
	if e.flying > 0 {
		if e.landed == nil {
			e.landed = make(chan struct{})
		}
		landed = e.landed
	}
	k.start()
	k.mu.Unlock()

	if lost {
		tellLost([]*kept{e})
	}
	if e.hold != nil {
		e.hold.end(cause) // whoever works under it does not wait for that renewal
	}
	if landed != nil { // mutant: no-renewal-after-unlock
		<-landed
	}
	return trusted
}

// tick looks at the clock for e. When it returns and the hold is lost, its context has
// ended: also where another goroutine has found the loss and is about to end it, but
// does not run just now.
func (k *keeping) tick(e *kept) {
	k.mu.Lock()
	o := e.keeper.Tick(elapsed.Now())
	first := k.settle(e, o)
	k.mu.Unlock()
	switch {
	case first:
		tellLost([]*kept{e})
	case o.Lost != nil:
		e.hold.lose(*o.Lost)
	}
}

// close ends all holds: releases them, or leaves them to the store. It returns when
// the renewals have ended.
func (k *keeping) close(leave bool) error {
	k.deaf()
	k.mu.Lock()
	holds := make(chan *hold, len(k.open))
	for h := range k.open {
		holds <- h
	}
	close(holds)
	k.mu.Unlock()

	var mu sync.Mutex
	var errs []error
	var work sync.WaitGroup
	for range min(len(holds), closeWorkers) {
		work.Go(func() {
			for h := range holds {
				if err := h.close(leave); err != nil {
					mu.Lock()
					errs = append(errs, wrap("close", h.shown(), err))
					mu.Unlock()
				}
			}
		})
	}
	work.Wait()
	k.leaving.Wait() // mutant: close-waits-for-release
	k.mu.Lock()
	k.closed = true
	if k.timer != nil {
		k.timer.Stop()
	}
	k.mu.Unlock()
	k.work.Wait()
	return errors.Join(errs...)
}

const closeWorkers = 32 // releases at a time

func (k *keeping) until(e *kept) lease.Instant {
	k.mu.Lock()
	defer k.mu.Unlock()
	return e.keeper.Until()
}

func (k *keeping) terms(e *kept) lease.Terms {
	k.mu.Lock()
	defer k.mu.Unlock()
	return e.keeper.Terms()
}

func (k *keeping) lost(e *kept) *lease.Loss {
	k.mu.Lock()
	defer k.mu.Unlock()
	return e.keeper.Lost()
}

// dueHeap orders what is kept by when it is due.
type dueHeap []*kept

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].next < h[j].next }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}
func (h *dueHeap) Push(x any) {
	e := x.(*kept)
	e.at = len(*h)
	*h = append(*h, e)
}
func (h *dueHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	e.at = -1
	return e
}
