// Package redlock simulates quorum locks deterministically in virtual time. Independent Redis
// servers crash and lose data, and their clocks drift and step. Clients pause and have skewed wall
// clocks. The network delays, drops and duplicates messages. A seed always produces the same run.
//
// Votes and fences are decided by the production code in internal/vote. The servers are
// internal/testing/redismodel, and client.go imitates the calls that package quorum makes.
//
// There are two scenarios. With durable servers, clocks step, and fences must increase even if a
// step allows two holders. With servers that lose data on restart, server clocks do not step: holds
// must never overlap, and fences must increase as long as client clock skew is below the maximum
// lease.
package redlock

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/testing/redismodel"
)

const (
	ttl         = 10 * time.Second
	longest     = 20 * time.Second // maximum lease
	nodeTimeout = 250 * time.Millisecond
	faults      = 3 * time.Minute // duration of the fault phase
	calm        = 2 * time.Minute // duration of the recovery phase
	pause       = time.Second     // maximum delay between a client's attempts
	traced      = 30              // number of events reported on failure
	lockKey     = "lock:x"
)

// Result is the outcome of a run.
type Result struct {
	Seed         uint64
	Durable      bool // servers persist acknowledged writes, and clocks step
	Failure      string
	Trace        string // last events before the failure
	Steps        int
	Holds        int
	Lost         int
	Overlaps     int // allowed only if clocks step
	SecondRounds int
	Restarts     int
}

func (r Result) String() string {
	return fmt.Sprintf("%d steps, %d holds, %d lost, %d overlaps, %d second rounds (%.1f %%), %d restarts", r.Steps,
		r.Holds, r.Lost, r.Overlaps, r.SecondRounds, 100*float64(r.SecondRounds)/float64(max(r.Holds, 1)), r.Restarts)
}

// world is the state of one run. Times are in true time, which clients and servers cannot read.
type world struct {
	Result
	rand    *rand.Rand
	now     time.Duration
	events  queue
	order   int
	servers []*server
	clients []*client

	fences  map[uint64]bool // fences of completed acquisitions
	highest uint64          // highest of those fences
	after   int             // acquisitions since the faults ended
	log     []string
}

type server struct {
	redismodel.Server
	number int
	rate   float64
	ahead  time.Duration
	booted time.Duration
	down   time.Duration // end of the current outage
}

// Run runs the simulation for one seed.
func Run(seed uint64) Result {
	w := &world{rand: rand.New(rand.NewPCG(seed, 1)), fences: make(map[uint64]bool)}
	w.Seed, w.Durable = seed, seed%2 == 0
	for number := range []int{3, 3, 3, 5, 4}[w.rand.IntN(5)] {
		s := &server{number: number, rate: w.rate(), booted: -longest}
		s.Subscribers = func(string) int { return 0 }
		s.Publish = func(string, string) int { return 0 }
		w.servers = append(w.servers, s)
	}
	for n := range 2 + w.rand.IntN(3) {
		c := &client{w: w, number: n, rate: w.rate(), wall: w.skew(), cut: make([]time.Duration, len(w.servers))}
		w.clients = append(w.clients, c)
		w.in(w.upTo(time.Second), c.begin)
	}
	w.injectFaults()
	for w.Failure == "" && len(w.events) > 0 {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		w.Steps++
		e.do()
	}
	w.checkIdle()
	return w.Result
}

func (w *world) upTo(d time.Duration) time.Duration { return w.rand.N(d) }
func (w *world) chance(percent float64) bool        { return w.rand.Float64()*100 < percent }
func (w *world) rate() float64                      { return 0.996 + 0.008*w.rand.Float64() }

// skew returns a random offset for a client's wall clock. It is below the maximum lease unless
// servers are durable.
func (w *world) skew() time.Duration {
	if w.Durable {
		return w.upTo(20*time.Minute) - 10*time.Minute
	}
	return w.upTo(longest / 4)
}

func (w *world) fail(format string, args ...any) {
	if w.Failure == "" {
		w.Failure = fmt.Sprintf("seed %d, after %v: ", w.Seed, w.now) + fmt.Sprintf(format, args...)
		w.Trace = strings.Join(w.log[max(0, len(w.log)-traced):], "\n")
	}
}

func (w *world) tracef(format string, args ...any) {
	w.log = append(w.log, fmt.Sprintf("%12v  ", w.now.Round(time.Microsecond))+fmt.Sprintf(format, args...))
}

func (w *world) quiet() bool { return w.now > faults }

// injectFaults injects random faults until the fault phase ends.
func (w *world) injectFaults() {
	if w.quiet() {
		return
	}
	s := w.servers[w.rand.IntN(len(w.servers))]
	c := w.clients[w.rand.IntN(len(w.clients))]
	switch w.rand.IntN(5) {
	case 0:
		s.down = w.now + w.upTo(8*time.Second)
		s.booted = s.down
		w.Restarts++
		if !w.Durable {
			s.Restore(nil)
		}
		w.tracef("server %d is down until %v", s.number, s.down)
	case 1:
		c.paused = w.now + w.upTo(2*ttl)
		w.tracef("client %d is paused until %v", c.number, c.paused)
	case 2:
		if w.Durable {
			s.ahead += w.upTo(4*ttl) - 2*ttl
			w.tracef("the clock of server %d steps: now %v ahead", s.number, s.ahead)
		}
	case 3:
		c.wall = w.skew()
	case 4:
		c.cut[s.number] = w.now + w.upTo(4*ttl)
		w.tracef("client %d is partitioned from server %d until %v", c.number, s.number, c.cut[s.number])
	}
	w.in(time.Second+w.upTo(8*time.Second), w.injectFaults)
}

// checkIdle checks the final state after all activity has stopped.
func (w *world) checkIdle() {
	if w.Failure != "" {
		return
	}
	// A quorum has no queue, so no particular client is guaranteed the lock. If none acquired it,
	// the lock is stuck.
	if w.after == 0 {
		w.fail("no client acquired the lock after the faults ended")
	}
	w.now += 2 * ttl
	for i, s := range w.servers {
		s.tick(w.now)
		if id, _ := s.Name(lockKey).Holder(); id != "" {
			w.fail("server %d has a leaked lock", i)
		}
	}
}

// tick sets the server's clock.
func (s *server) tick(now time.Duration) {
	s.Now = 1_800_000_000_000_000 + time.Duration(float64(now)*s.rate+float64(s.ahead)).Microseconds()
}

// call runs f on server i and passes the result to answer, with ok false on timeout. A request may
// be applied twice or late, and its response may be lost.
func call[T any](c *client, i int, f func(s *server) T, answer func(st T, ok bool)) {
	w, s := c.w, c.w.servers[i]
	trip := func() time.Duration {
		if !w.quiet() && w.chance(3) {
			return w.upTo(time.Second)
		}
		return 100*time.Microsecond + w.upTo(2*time.Millisecond)
	}
	lost := func() bool { return !w.quiet() && (w.now < c.cut[i] || w.chance(2)) }
	answered := false
	arrive := func() {
		if w.now < s.down {
			return
		}
		s.tick(w.now)
		st := f(s)
		if lost() {
			return
		}
		w.in(trip(), func() {
			c.awake(func() {
				if !answered {
					answered = true
					answer(st, true)
				}
			})
		})
	}
	if !w.quiet() && w.chance(0.3) {
		c.paused = w.now + w.upTo(2*ttl) // just before it sends
	}
	c.awake(func() {
		if !lost() {
			w.in(trip(), arrive)
		}
		if !w.quiet() && w.now >= c.cut[i] && w.chance(1) {
			w.in(trip()+w.upTo(time.Second), arrive) // duplicate
		}
	})
	w.in(nodeTimeout, func() {
		c.awake(func() {
			if !answered {
				answered = true
				var none T
				answer(none, false)
			}
		})
	})
}

// in schedules do to run after d.
func (w *world) in(d time.Duration, do func()) {
	w.order++
	heap.Push(&w.events, event{w.now + d, w.order, do})
}

type event struct {
	at    time.Duration
	order int
	do    func()
}

type queue []event

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].order < q[j].order
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(e any)   { *q = append(*q, e.(event)) }
func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	*q = (*q)[:last]
	return e
}
