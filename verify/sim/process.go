package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/lease"
)

// process is a simulated client with its own clock, network and Book. The Book is production code.
// The code around it imitates redisstore's subscriber, Join and Wait, and the retries of go-redis.
type process struct {
	w           *world
	number      int
	incarnation int // incremented on each restart
	ppm         int64
	origin      int64
	slept       int64 // total time suspended, during which Go timers do not advance
	dead        bool
	asleep      int64 // end of the current pause
	polls       bool  // Options.Poll
	channel     string

	cutUntil       int64 // end of the current partition
	oldMasterUntil int64 // the process uses the old master until this time
	slowUntil      int64
	stall          time.Duration // pause to inject during the next call

	stallRenewal time.Duration // pause to inject during the next renewal
	faultyUntil  int64         // last time a fault affected the process

	instance *instance     // of the server, as last seen
	graceEnd lease.Instant // no join before this time, unless it is 0

	book    lines.Book
	waiters map[*lines.Claim]*waiter
	workers []*worker

	sub     *conn // established subscription, or nil
	dialing bool
	nextSub uint64
	onSub   []func() // callbacks waiting for the subscription
	dropped int64
}

func newProcess(w *world, number, incarnation int) *process {
	p := &process{
		w: w, number: number, incarnation: incarnation, ppm: w.rand.Int64N(8001) - 4000, origin: w.now - w.rand.Int64N(1e12), faultyUntil: w.now,
		polls: w.chance(w.plan.polls), channel: fmt.Sprintf("c%d.%d", number, incarnation),
		waiters: make(map[*lines.Claim]*waiter), dropped: -int64(time.Minute),
	}
	p.book = lines.Book{Wake: p.wake, Changed: func(string) {}, Random: w.rand.Int64N}
	if w.plan.restores {
		p.instance = w.server.instance
		p.watchRestarts()
	}
	for i := range w.plan.workers {
		p.workers = append(p.workers, newWorker(p, i))
	}
	return p
}

func (p *process) String() string { return fmt.Sprintf("p%d.%d", p.number, p.incarnation) }

// clock returns the process's local time, which advances during suspend.
func (p *process) clock() lease.Instant {
	t := p.w.now - p.origin
	return lease.Instant(t + t/1_000_000*p.ppm)
}

// when returns the true time at which the local clock reads i.
func (p *process) when(i lease.Instant) int64 {
	t := int64(i)
	return p.origin + t - t/(1_000_000+p.ppm)*p.ppm
}

// after starts a timer. It does not advance during suspend and cannot fire during a pause.
func (p *process) after(d time.Duration, do func()) {
	d -= d / time.Duration(1_000_000+p.ppm) * time.Duration(p.ppm) // convert local time to true time
	due := p.w.now - p.slept + int64(d)
	var ring func()
	ring = func() {
		switch {
		case p.dead:
		case p.w.now < p.asleep:
			p.w.at(p.asleep, ring)
		case p.w.now-p.slept < due:
			p.w.at(due+p.slept, ring)
		default:
			do()
		}
	}
	p.w.at(p.w.now+int64(d), ring)
}

// receive delivers an external event at time t, or when the process next runs.
func (p *process) receive(t int64, do func()) {
	var come func()
	come = func() {
		switch {
		case p.dead:
		case p.w.now < p.asleep:
			p.w.at(p.asleep, come)
		default:
			do()
		}
	}
	p.w.at(t, come)
}

func (p *process) delay() time.Duration {
	d := p.w.plan.delay + p.w.between(0, p.w.plan.jitter+1)
	if p.w.now < p.slowUntil {
		d += p.w.between(0, time.Second)
	}
	return d
}

func (p *process) isCut() bool { return p.w.now < p.cutUntil }

// disturbed records a fault, which exempts the process from fairness and liveness checks.
func (p *process) disturbed() { p.faultyUntil = max(p.faultyUntil, p.w.now) }

func (p *process) pause(d time.Duration) {
	hung := p.faultyUntil > p.w.now // a call that is blocked now may stay blocked after the pause
	p.asleep = max(p.asleep, p.w.now+int64(d))
	p.faultyUntil = max(p.faultyUntil, p.asleep)
	if hung {
		p.faultyUntil = max(p.faultyUntil, p.asleep+int64(readTimeout))
	}
}

func (p *process) suspend(d time.Duration) {
	if p.w.now < p.asleep {
		return
	}
	p.pause(d)
	p.w.at(p.asleep-1, func() {
		p.slept += int64(d)
	})
}

func (p *process) cut(d time.Duration) {
	p.cutUntil = max(p.cutUntil, p.w.now+int64(d))
	p.faultyUntil = max(p.faultyUntil, p.cutUntil)
	p.w.at(p.cutUntil, func() {
		if !p.isCut() {
			p.w.server.heal()
		}
	})
}

func (p *process) slow(d time.Duration) {
	p.slowUntil = p.w.now + int64(d)
	// The last request may take another second, and a grant that is acknowledged too late makes the
	// process appear dead.
	p.faultyUntil = max(p.faultyUntil, p.slowUntil+int64(time.Second+lines.Grant+time.Second))
}

// crash kills the process and schedules its replacement.
func (p *process) crash(silently bool) {
	if p.dead {
		return
	}
	p.dead = true
	for _, wk := range p.workers {
		wk.die()
	}
	w, gone := p.w, p.w.between(0, 5*time.Millisecond)
	if silently {
		gone = w.between(0, 10*time.Second) // the host died too, so its connections are not closed
	}
	for _, c := range append([]*conn{}, w.server.conns...) {
		if c.p == p {
			c.broken = true
			w.after(gone, func() { w.server.drop(c) })
		}
	}
	w.after(w.between(0, 3*time.Second), func() { w.procs[p.number] = newProcess(w, p.number, p.incarnation+1) })
}

// onMessage handles a pub/sub message.
func (p *process) onMessage(message string, epoch int) {
	p.w.tracef("%v receives %q", p, message)
	kind, rest, _ := strings.Cut(message, "\n")
	now := p.clock()
	switch parts := strings.SplitN(rest, "\n", 4); kind {
	case "g":
		id, name := parts[0], parts[3]
		ticket, _ := strconv.ParseUint(parts[1], 10, 64)
		ms, _ := strconv.ParseInt(parts[2], 10, 64)
		p.w.checker.recordGrant(id, ticket, epoch)
		if p.book.Given(name, id, ticket, time.Duration(ms)*time.Millisecond, now) {
			p.leave(name, id, parts[1], "no", false, lines.Grant, func(redismodel.Reply, error) {})
		}
	case "p":
		p.book.News(parts[2], parts[0], now)
	case "l":
		p.book.News(rest, "", now)
	}
}

// onLostMessage records a message that did not reach the process. A waiter polls for a lost grant, but
// a claim that has left does not. Its grant expires, and the server then takes the process for hung.
func (p *process) onLostMessage(message string) {
	rest, isGrant := strings.CutPrefix(message, "g\n")
	if !isGrant {
		return
	}
	parts := strings.SplitN(rest, "\n", 4)
	if id, name := parts[0], parts[3]; p.book.Claim(name, id) == nil {
		p.faultyUntil = max(p.faultyUntil, p.w.now+int64(lines.Grant))
	}
}

// subscribe calls then once a subscription is established, fails or times out.
func (p *process) subscribe(then func()) {
	if p.sub != nil {
		then()
		return
	}
	done := false
	once := func() {
		if !done {
			done = true
			then()
		}
	}
	p.onSub = append(p.onSub, once)
	p.after(time.Second, once)
	p.dial()
}

func (p *process) dial() {
	if p.dialing || p.sub != nil {
		return
	}
	p.dialing = true
	p.nextSub++
	c := &conn{p: p, id: p.nextSub}
	c.channels = [3]string{p.channel, p.channel + "." + strconv.FormatUint(c.id, 10), "news"}
	p.after(p.delay(), func() { // connect
		if p.isCut() || p.w.server.down {
			p.after(p.w.between(25*time.Millisecond, time.Second), func() {
				p.dialing = false
				p.settle()
				p.dial()
			})
			return
		}
		c.present = true
		p.w.server.conns = append(p.w.server.conns, c)
		p.after(p.delay(), func() { // response
			p.dialing = false
			if c.broken || !c.present {
				p.settle()
				p.dial()
				return
			}
			p.sub = c
			p.w.tracef("%v is subscribed, number %d", p, c.id)
			p.settle()
			p.book.Subscribed(anyName, p.clock())
			p.ping(c, p.clock())
		})
	})
}

func anyName(string) bool { return true }

func (p *process) settle() {
	all := p.onSub
	p.onSub = nil
	for _, f := range all {
		f()
	}
}

// ping checks the connection every second and drops it after two seconds without a response.
func (p *process) ping(c *conn, lastPong lease.Instant) {
	p.after(time.Second, func() {
		if p.sub != c || p.w.checker.resting {
			return
		}
		now := p.clock()
		if now.Sub(lastPong) > 2*time.Second {
			p.book.Subscribed(anyName, now) // the process itself was paused
		}
		if c.broken || p.isCut() {
			c.broken = true
			if now.Sub(lastPong) >= 2*time.Second {
				p.hungUp(c)
				return
			}
			p.ping(c, lastPong)
			return
		}
		p.ping(c, now)
	})
}

// hungUp handles the loss of a subscription connection.
func (p *process) hungUp(c *conn) {
	if p.sub != c {
		return
	}
	p.w.tracef("%v has lost its subscription", p)
	p.disturbed()
	p.sub = nil
	c.broken = true
	if !p.isCut() {
		p.w.after(p.delay(), func() { p.w.server.drop(c) })
	}
	p.after(p.w.between(25*time.Millisecond, 50*time.Millisecond), p.dial)
}

func (p *process) killSubscription(silently bool) {
	p.disturbed()
	c := p.sub
	if c == nil {
		return
	}
	c.broken = true
	if silently {
		p.faultyUntil = max(p.faultyUntil, p.w.now+int64(4*time.Second))
		return
	}
	p.w.server.drop(c)
	p.receive(p.w.now+int64(p.delay()), func() { p.hungUp(c) })
}

// missed handles a join response from a server that does not have the subscription.
func (p *process) missed(sub *conn) {
	if p.polls {
		return
	}
	p.dial()
	if sub != nil && p.sub == sub && p.w.now-p.dropped > int64(5*time.Second) {
		p.dropped = p.w.now
		p.hungUp(p.sub)
	}
}

var (
	errTimeout   = errors.New("request timed out")
	errReset     = errors.New("the connection was reset")
	errCancelled = errors.New("cancelled")
)

// flight is an in-flight call.
type flight struct {
	over bool
	done func(error)
}

// end completes or abandons the call. Requests already sent may still be applied.
func (f *flight) end(err error) {
	if !f.over {
		f.over = true
		f.done(err)
	}
}

// call runs do on the server zero or more times, then runs done in the process. The function that
// do returns runs when the response is delivered.
func (p *process) call(timeout time.Duration, do func() (reply func()), done func(error)) *flight {
	f := &flight{done: done}
	p.after(timeout, func() { f.end(errTimeout) })
	p.send(f, do, 3)
	return f
}

// readTimeout is the time after which go-redis abandons an unresponsive connection.
const readTimeout = 5 * time.Second

func (p *process) send(f *flight, do func() func(), retries int) {
	w := p.w
	if d := p.stall; d > 0 {
		// Worst case: the process pauses while the response is buffered, and resumes partitioned.
		p.stall = 0
		p.pause(d)
		w.after(4*(w.plan.delay+w.plan.jitter), func() { p.cut(d + w.plan.maxTTL) })
	}
	lost := w.plan.lost
	if w.quiet || w.config.Calm {
		lost = 0
	}
	if p.isCut() || w.chance(lost) {
		if !p.isCut() && w.chance(w.plan.late) {
			w.after(w.between(0, 8*time.Second), func() {
				if !w.server.down {
					w.tracef("a request from %v arrives late", p)
					p.faultyUntil = max(p.faultyUntil, w.now+int64(lines.Grant+time.Second))
					do()
				}
			})
		}
		p.breaks(f, do, retries)
		return
	}
	w.after(p.delay(), func() {
		if w.server.down || p.isCut() {
			p.breaks(f, do, retries)
			return
		}
		reply := do()
		waits := w.server.replicas.takeDelay()
		if w.chance(lost) {
			p.breaks(f, do, retries)
			return
		}
		w.after(p.delay()+waits, func() {
			if p.isCut() {
				p.breaks(f, do, retries)
				return
			}
			p.receive(w.now, func() { // buffered until the process runs
				if !f.over {
					reply()
					f.end(nil)
				}
			})
		})
	})
}

// breaks simulates a reset or unresponsive connection. go-redis retries after a backoff.
func (p *process) breaks(f *flight, do func() func(), retries int) {
	p.w.tracef("a connection of %v breaks", p)
	w, hangs := p.w, readTimeout
	if w.chance(.5) {
		hangs = w.between(0, 40*time.Millisecond)
	}
	// The process may appear dead until the call completes and any unacknowledged grant expires.
	p.faultyUntil = max(p.faultyUntil, w.now+int64(hangs+lines.Grant+time.Second))
	if p.dead {
		return
	}
	p.after(hangs, func() {
		switch {
		case f.over:
		case retries == 0:
			f.end(errReset)
		default:
			p.after(w.between(8*time.Millisecond, 200*time.Millisecond), func() {
				if !f.over {
					p.send(f, do, retries-1)
				}
			})
		}
	})
}
