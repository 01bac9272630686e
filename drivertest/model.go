package drivertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

var modelCases = []testCase{
	{file: "model", title: "exclusive claims match the model", run: compareWithModel(exclusiveOnly, Faults{}), needs: has(lease.Exclusive)},
	{file: "model", title: "readers and writers match the model", run: compareWithModel(readersAndWriters, Faults{}), needs: has(lease.Exclusive, lease.Shared)},
	{file: "model", title: "permits match the model", run: compareWithModel(permitsOf3, Faults{}), needs: has(lease.Permit)},
	{file: "model", title: "exclusive claims match the model on a faulty network", run: compareWithModel(exclusiveOnly, badNetwork), needs: has(lease.Exclusive)},
	{file: "model", title: "readers and writers match the model on a faulty network", run: compareWithModel(readersAndWriters, badNetwork), needs: has(lease.Exclusive, lease.Shared)},
	{file: "model", title: "short leases never overlap", run: shortLeases, needs: has(lease.Exclusive)},
}

var badNetwork = Faults{LoseRequest: .1, LoseReply: .1, Late: .1, Twice: .1, Lag: 2 * time.Millisecond}

const (
	modelSteps   = 600 // steps per test, a few thousand calls
	nameSteps    = 80  // steps per lock name
	sealedFor    = 8   // steps on a permanently sealed lock
	targetClaims = 6   // with this many claims, leaves outnumber joins
)

// A modelClaim is a claim and the process that owns it.
type modelClaim struct {
	claim lease.Claim
	p     *process
	st    lease.Standing // the last response
}

// A modelRun applies random operations to one lock in both the store and the model.
//
// The model's clock is fixed, and the store's leases are long. The store's tickets are proposed to
// the model, which accepts them only if they increase.
type modelRun struct {
	w        *fixture
	name     string
	mode     func(w *fixture, c *lease.Claim)
	ps       []*process
	settle   func()
	reliable *process
	model    lease.Queue
	claims   []*modelClaim
	victim   *modelClaim // broken, and has not acknowledged it yet
	log      []string
}

// modelNow is later than any ticket, so that the model never reduces Room.
var modelNow = time.UnixMicro(1 << 53)

func exclusiveOnly(*fixture, *lease.Claim) {}

func readersAndWriters(w *fixture, c *lease.Claim) {
	if w.rand.IntN(3) > 0 {
		c.Mode = lease.Shared
	}
}

func permitsOf3(w *fixture, c *lease.Claim) {
	c.Mode, c.Slots, c.Need = lease.Permit, 3, w.rand.IntN(4)
}

func compareWithModel(mode func(*fixture, *lease.Claim), faults Faults) func(w *fixture) {
	return func(w *fixture) {
		reliable := w.process()
		var ps []*process
		var bads []*Faulty
		for range 3 {
			p, bad := w.faulty(faults)
			ps, bads = append(ps, p), append(bads, bad)
		}
		settle := func() {
			for _, bad := range bads {
				bad.Settle()
			}
		}
		for round, steps := 0, 0; steps < modelSteps; round++ {
			g := &modelRun{w: w, name: fmt.Sprintf("%s/%d", w.name(), round), mode: mode, ps: ps, settle: settle, reliable: reliable}
			for left := nameSteps; left > 0; left-- {
				g.step()
				steps++
				if g.model.Seal().Closed() && g.victim == nil {
					left = min(left, sealedFor)
				}
			}
		}
	}
}

func (g *modelRun) note(format string, args ...any) {
	g.log = append(g.log, fmt.Sprintf(format, args...))
}

func (g *modelRun) failf(format string, args ...any) {
	g.w.Helper()
	g.w.Fatalf("%s\nafter %q\n%s", fmt.Sprintf(format, args...), g.log[max(0, len(g.log)-12):], g.reliable.describe(g.name))
}

func (g *modelRun) step() {
	roll := g.w.rand.IntN(100)
	growsToTarget := roll < 40 && len(g.claims) < targetClaims
	switch {
	case len(g.claims) == 0 || growsToTarget || roll < 15:
		g.joinNew()
	case roll < 55:
		g.joinAgain(g.any())
	case roll < 65:
		g.renew(g.any())
	case roll < 70:
		g.leaveEarly()
	case roll < 73 && g.victim != nil:
		g.ackBreak()
	case roll < 75 && g.w.features.Seal && g.victim == nil:
		g.breakOne(g.any())
	case roll < 76 && g.w.features.Seal && g.victim == nil:
		g.leave(g.any(), lease.Seal{For: long, Value: fmt.Sprint("v", roll)})
	default:
		g.leave(g.any(), lease.Seal{})
	}
	g.settle()
	g.confirm()
	g.compare()
}

func (g *modelRun) any() *modelClaim { return g.claims[g.w.rand.IntN(len(g.claims))] }

func (g *modelRun) joinNew() {
	w := g.w
	c := w.claim()
	g.mode(w, &c)
	if w.rand.IntN(4) == 0 {
		c.Room = w.rand.IntN(lease.RoomLimit + 1)
	}
	if w.rand.IntN(8) == 0 {
		c.MaxWaiters = 1 + w.rand.IntN(2)
	}
	if w.rand.IntN(8) == 0 && g.model.Last != 0 {
		c.Fence = g.model.Last + uint64(w.rand.IntN(200))
	}
	c.NoWait = w.rand.IntN(4) == 0 || !w.features.FIFO // without a queue, the order of grants is unspecified
	c.OnSeal = lease.OnSeal(w.rand.IntN(2))
	if w.rand.IntN(20) == 0 && len(w.features.Modes) == 3 {
		permits(1, 7)(&c)
	}
	pl := &modelClaim{claim: c, p: g.ps[w.rand.IntN(len(g.ps))]}
	g.note("join %s %v need %d noWait %v onSeal %d max %d fence %d", c.ID[:6], c.Mode, c.Need, c.NoWait, c.OnSeal, c.MaxWaiters, c.Fence)
	if g.join(pl) {
		g.claims = append(g.claims, pl)
	}
}

func (g *modelRun) joinAgain(pl *modelClaim) {
	g.note("join %s again", pl.claim.ID[:6])
	if !g.join(pl) {
		g.failf("a repeated join lost the claim")
	}
}

// join joins in both the store and the model, and reports whether the claim was added.
func (g *modelRun) join(pl *modelClaim) bool {
	g.w.Helper()
	st, err := g.joinStore(pl)
	asked := pl.claim
	if st.Ticket != 0 {
		if asked.Fence > st.Ticket && pl.st.Ticket == 0 {
			g.failf("ticket %d is below the proposed %d", st.Ticket, asked.Fence)
		}
		if st.Room > asked.Room {
			g.failf("got Room %d, requested %d", st.Room, asked.Room)
		}
		asked.Fence, asked.Room = st.Ticket, st.Room
	}
	want, wantErr := g.model.Join(asked, modelNow)
	if !sameError(err, wantErr) {
		g.failf("join: error %v, want %v", err, wantErr)
	}
	if err != nil {
		return false
	}
	if st.State != want.State || st.Ticket != want.Ticket {
		g.failf("join: %v with ticket %d, want %v with %d", st.State, st.Ticket, want.State, want.Ticket)
	}
	if st.State == lease.Waiting && st.Ahead != want.Ahead {
		g.failf("join: %d are ahead, want %d", st.Ahead, want.Ahead)
	}
	if h := want.Holder; h != nil && !g.holds(st.Holder) {
		g.failf("join: the holder is %v, want %s", st.Holder, h.ID)
	}
	if waits := st.State == lease.Waiting || st.State == lease.Busy; waits && formatSeal(st.Seal) != formatSeal(want.Seal) {
		g.failf("join: the seal is %s, want %s", formatSeal(st.Seal), formatSeal(want.Seal))
	}
	pl.st = st
	return st.State == lease.Held || st.State == lease.Waiting
}

// joinStore repeats Join until it gets a response.
func (g *modelRun) joinStore(pl *modelClaim) (st lease.Standing, err error) {
	g.w.Helper()
	for range 1000 {
		ctx, cancel := pl.p.call()
		st, err = pl.p.Join(ctx, g.name, pl.claim)
		cancel()
		if !errors.Is(err, ErrLost) {
			return st, err
		}
	}
	return st, err
}

func sameError(a, b error) bool {
	var am, bm *lease.ModeError
	switch {
	case errors.Is(b, lease.ErrQueueFull):
		return errors.Is(a, lease.ErrQueueFull)
	case errors.As(b, &bm):
		return errors.As(a, &am) && am.Error() == bm.Error() // the message does not distinguish exclusive from shared use
	}
	return a == nil && b == nil
}

func formatSeal(s lease.Seal) string {
	if !s.Closed() {
		return "none"
	}
	return fmt.Sprintf("%q victim %q by %q", s.Value, s.Victim, s.By)
}

func (g *modelRun) renew(pl *modelClaim) {
	ticket, fence := pl.st.Ticket, uint64(0)
	switch roll := g.w.rand.IntN(4); {
	case roll == 0:
		ticket--
	case roll == 1 && g.w.features.FIFO: // a store without a queue may be several servers: see quorum's Inspect
		fence = g.model.Last + uint64(g.w.rand.IntN(100))
	}
	if pl.st.State != lease.Held && !g.w.features.WaitersExpire {
		return
	}
	g.note("renew %s with ticket %d, raise to %d", pl.claim.ID[:6], ticket, fence)
	var st lease.Standing
	for range 1000 {
		out := pl.p.renewAll(ref(g.name, pl.claim, ticket, long, fence))[0]
		st = out.Standing
		if out.Err == nil {
			break
		}
		if !errors.Is(out.Err, ErrLost) {
			g.failf("renew: %v", out.Err)
		}
	}
	want := g.model.Renew(pl.claim.ID, ticket, long, fence, modelNow)
	if st.State != want.State {
		g.failf("renew: %v, want %v", st.State, want.State)
	}
}

func (g *modelRun) leaveEarly() {
	c := g.w.claim()
	g.mode(g.w, &c)
	pl := &modelClaim{claim: c, p: g.ps[g.w.rand.IntN(len(g.ps))]}
	g.note("leave %s before it joins, and join", c.ID[:6])
	pl.p.leaveWithRetry(g.name, c, lease.Seal{})
	g.model.Leave(c.ID, 0, lease.Seal{}, modelNow)
	g.settle()
	if g.join(pl) {
		g.failf("a join succeeded after its leave")
	}
}

// holds reports whether h is a holder in the model.
func (g *modelRun) holds(h *lease.Holder) bool {
	return h != nil && slices.ContainsFunc(g.model.Holders(), func(e lease.Entry) bool { return e.ID == h.ID })
}

func (g *modelRun) leave(pl *modelClaim, s lease.Seal) {
	p := pl.p
	if !s.Closed() && g.w.rand.IntN(6) == 0 && pl.st.State == lease.Held {
		p = g.reliable // an operator
	}
	g.note("leave %s, seal %v", pl.claim.ID[:6], s.Closed())
	st := p.leaveWithRetry(g.name, pl.claim, s)
	want := g.model.Leave(pl.claim.ID, 0, s, modelNow)
	// Gone: an earlier leave took effect, and its reply was lost.
	if st.State != want.State && (st.State != lease.Gone || p == g.reliable) {
		g.failf("leave: it was %v, want %v", st.State, want.State)
	}
	g.drop(pl)
}

func (g *modelRun) drop(pl *modelClaim) {
	g.claims = slices.DeleteFunc(g.claims, func(o *modelClaim) bool { return o == pl })
}

// breakOne breaks a hold. The seal lasts until the holder acknowledges the break.
func (g *modelRun) breakOne(pl *modelClaim) {
	if pl.st.State != lease.Held || g.model.Seal().Closed() {
		return
	}
	g.note("break %s", pl.claim.ID[:6])
	s := lease.Seal{For: long, Victim: pl.claim.ID, By: "ops", Reason: "why not"}
	g.reliable.leaveWithRetry(g.name, pl.claim, s)
	g.model.Leave(pl.claim.ID, 0, s, modelNow)
	g.drop(pl)
	g.victim = pl
}

func (g *modelRun) ackBreak() {
	g.note("%s acknowledges the break", g.victim.claim.ID[:6])
	g.victim.p.leaveWithRetry(g.name, g.victim.claim, lease.Seal{})
	g.model.Leave(g.victim.claim.ID, 0, lease.Seal{}, modelNow)
	g.victim = nil
}

// confirm makes newly granted claims observe their grants and renew them for the full TTL.
func (g *modelRun) confirm() {
	for _, pl := range g.claims {
		if pl.st.State != lease.Waiting || g.model.Standing(pl.claim.ID, modelNow).State != lease.Held {
			continue
		}
		ticket := pl.st.Ticket
		g.settle()
		pl.st = g.waitHeld(pl)
		if pl.st.Ticket != ticket {
			g.failf("granted with ticket %d, queued with %d", pl.st.Ticket, ticket)
		}
		if st := g.renewWithRetry(pl); st.State != lease.Held {
			g.failf("Renew of a new grant returned %v", st.State)
		}
	}
}

func (g *modelRun) waitHeld(pl *modelClaim) lease.Standing {
	ctx, cancel := pl.p.call()
	defer cancel()
	st := pl.st
	for st.State != lease.Held {
		next, err := pl.p.Wait(ctx, g.name, pl.claim.ID, st.Rev)
		switch {
		case errors.Is(err, ErrLost):
			continue
		case err != nil:
			g.failf("wait for %s, which is held in the model: %v", pl.claim.ID[:6], err)
		case next.State != lease.Held && next.State != lease.Waiting:
			g.failf("wait for %s, which is held in the model: %v", pl.claim.ID[:6], next.State)
		}
		st = next
	}
	return st
}

func (g *modelRun) renewWithRetry(pl *modelClaim) lease.Standing {
	for range 1000 {
		out := pl.p.renewAll(ref(g.name, pl.claim, pl.st.Ticket, long, 0))[0]
		if out.Err == nil {
			return out.Standing
		}
		if !errors.Is(out.Err, ErrLost) {
			g.failf("renew: %v", out.Err)
		}
	}
	return lease.Standing{}
}

func (g *modelRun) compare() {
	q := g.reliable.inspect(g.name)
	describe := func(q *lease.Queue) string {
		text := ""
		for _, e := range q.Claims {
			state := "waits"
			if e.Held() {
				state = "holds"
			}
			text += fmt.Sprintf("%s %s with %d; ", e.ID[:6], state, e.Ticket)
		}
		return text + "seal " + formatSeal(q.Seal())
	}
	if got, want := describe(&q), describe(&g.model); got != want {
		g.failf("the store has\n %s\nthe model\n %s", got, want)
	}
	// A store may discard the last ticket of an unused lock.
	if q.Last != g.model.Last && len(q.Claims) > 0 {
		g.failf("the last ticket is %d, want %d", q.Last, g.model.Last)
	}
}

// shortLeases abandons holds and checks that the lock is not granted before their leases expire. It
// does not depend on machine speed: a hold lasts from the send time of its last acknowledged call
// for its TTL minus the drift allowance.
func shortLeases(w *fixture) {
	duration := max(60*time.Millisecond, w.features.MinTTL)
	rounds := max(1, min(8, int(2*time.Second/duration)))
	var mu sync.Mutex
	var closedUntil time.Time // end of the last hold; zero if it was released
	var last uint64
	takeTurn := func(p *process, abandons bool) {
		c := w.claim(ttl(duration))
		hold, ok := p.acquireShort(w.name(), c)
		now := time.Now()
		if !ok {
			return
		}
		mu.Lock()
		if now.Before(closedUntil) {
			w.Errorf("acquired the lock %v before the previous lease of %v expired", closedUntil.Sub(now), duration)
		}
		if hold.ticket > last {
			last = hold.ticket
			closedUntil = hold.sent.Add(duration - tolerance(duration))
		}
		mu.Unlock()
		if abandons {
			return
		}
		mu.Lock()
		if last == hold.ticket {
			closedUntil = time.Time{}
		}
		mu.Unlock()
		p.leaveWithSeal(w.name(), c, lease.Seal{})
	}
	var fs []func()
	for range 3 {
		p := w.process()
		for range 2 {
			seed := w.rand.Uint64()
			fs = append(fs, func() {
				for i := range rounds {
					abandons := (seed>>i)&1 == 0
					takeTurn(p, abandons)
				}
			})
		}
	}
	all(fs...)
}

type shortHold struct {
	ticket uint64
	sent   time.Time
}

// acquireShort waits for the lock with a short lease and confirms the grant with another join. The
// lease may already have expired when it returns.
func (p *process) acquireShort(name string, c lease.Claim) (shortHold, bool) {
	deadline := time.Now().Add(2 * hangTimeout)
	for {
		if time.Now().After(deadline) {
			p.w.Fatalf("not granted within %v; %s", 2*hangTimeout, p.describe(name))
		}
		sent := time.Now()
		st := p.join(name, c)
		if st.State == lease.Held {
			return shortHold{st.Ticket, sent}, true
		}
		if st.State != lease.Waiting {
			p.w.Fatalf("a blocking join returned %v", st.State)
		}
		for st.State == lease.Waiting {
			ctx, cancel := p.call()
			if p.w.features.WaitersExpire {
				cancel()
				// Repeating the join renews the waiter.
				ctx, cancel = context.WithTimeout(p.w.Context(), c.TTL/4)
			}
			next, err := p.Wait(ctx, name, c.ID, st.Rev)
			cancel()
			if err != nil {
				break
			}
			st = next
		}
	}
}
