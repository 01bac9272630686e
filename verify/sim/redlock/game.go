// Package redlock plays quorums on a clock of its own: independent Redis servers that crash,
// forget, and whose clocks run at different rates and step; clients that pause and whose
// wall clocks are wrong; a network that delays, loses, and delivers twice. One seed is one
// game, always the same.
//
// What is played is what ships: which answers make a lock, a fence, a kept or a lost hold
// (internal/vote), by the rules of internal/redismodel, which a test of redisstore keeps the
// same as the scripts. The calls around that are package quorum's to make, and are made
// here as it does: client.go.
//
// Two kinds of games ask for what a quorum promises in each. Where servers keep what they
// have acknowledged, all clocks step, and fences grow all the same, also where the steps
// let two hold at once. Where they forget with a restart and no clock steps, nobody
// ever holds beside another, and fences grow as long as clients' clocks differ by less than
// the longest lease.
package redlock

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/redismodel"
)

const (
	ttl         = 10 * time.Second
	longest     = 20 * time.Second // of all leases
	nodeTimeout = 250 * time.Millisecond
	faults      = 3 * time.Minute // for so long things go wrong
	calm        = 2 * time.Minute // and then no more
	pause       = time.Second     // at most, between two rounds of a client
	traced      = 30              // events that a failure tells
	lockKey     = "lock:x"
)

// Result is how a game went.
type Result struct {
	Seed         uint64
	Durable      bool // servers keep what they have acknowledged, and clocks step
	Failure      string
	Trace        string // of a Failure: what happened last
	Steps        int
	Holds        int
	Lost         int
	Overlaps     int // where clocks step; where they do not it is a Failure
	SecondRounds int
	Restarts     int
}

func (r Result) String() string {
	return fmt.Sprintf("%d steps, %d holds, %d lost, %d overlaps, %d second rounds (%.1f %%), %d restarts", r.Steps,
		r.Holds, r.Lost, r.Overlaps, r.SecondRounds, 100*float64(r.SecondRounds)/float64(max(r.Holds, 1)), r.Restarts)
}

// world is one game. Times are those of true time, which nobody in it knows.
type world struct {
	Result
	rand    *rand.Rand
	now     time.Duration
	events  queue
	order   int
	servers []*server
	clients []*client

	fences  map[uint64]bool // of the acquisitions that were completed
	highest uint64          // of these
	after   int             // acquisitions since the faults ended
	told    []string
}

type server struct {
	redismodel.Server
	number int
	rate   float64
	ahead  time.Duration
	booted time.Duration
	down   time.Duration // until then
}

// Play plays a game.
func Play(seed uint64) Result {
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
	w.trouble()
	for w.Failure == "" && len(w.events) > 0 {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		w.Steps++
		e.do()
	}
	w.rest()
	return w.Result
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rand.Int64N(int64(d))) }
func (w *world) chance(percent float64) bool        { return w.rand.Float64()*100 < percent }
func (w *world) rate() float64                      { return 0.996 + 0.008*w.rand.Float64() }

// skew is how wrong a client's wall clock is: by less than the longest lease where servers
// forget, and by anything else.
func (w *world) skew() time.Duration {
	if w.Durable {
		return w.upTo(20*time.Minute) - 10*time.Minute
	}
	return w.upTo(longest / 4)
}

func (w *world) fail(format string, args ...any) {
	if w.Failure == "" {
		w.Failure = fmt.Sprintf("seed %d, after %v: ", w.Seed, w.now) + fmt.Sprintf(format, args...)
		w.Trace = strings.Join(w.told[max(0, len(w.told)-traced):], "\n")
	}
}

func (w *world) tell(format string, args ...any) {
	w.told = append(w.told, fmt.Sprintf("%12v  ", w.now.Round(time.Microsecond))+fmt.Sprintf(format, args...))
}

func (w *world) quiet() bool { return w.now > faults }

// trouble lets servers crash and clocks step until the faults are over.
func (w *world) trouble() {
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
		w.tell("server %d is down until %v", s.number, s.down)
	case 1:
		c.paused = w.now + w.upTo(2*ttl)
		w.tell("client %d stands still until %v", c.number, c.paused)
	case 2:
		if w.Durable {
			s.ahead += w.upTo(4*ttl) - 2*ttl
			w.tell("the clock of server %d steps: now %v ahead", s.number, s.ahead)
		}
	case 3:
		c.wall = w.skew()
	case 4:
		c.cut[s.number] = w.now + w.upTo(4*ttl)
		w.tell("client %d does not reach server %d until %v", c.number, s.number, c.cut[s.number])
	}
	w.in(time.Second+w.upTo(8*time.Second), w.trouble)
}

// rest is when nobody does anything any more.
func (w *world) rest() {
	if w.Failure != "" {
		return
	}
	// Who of those that wait is next is chance: a quorum has no queue. That nobody gets
	// anything would be a lock that is stuck.
	if w.after == 0 {
		w.fail("nobody has had anything since the faults ended")
	}
	w.now += 2 * ttl
	for i, s := range w.servers {
		s.tick(w.now)
		if id, _ := s.Name(lockKey).Holder(); id != "" {
			w.fail("server %d keeps the lock for nobody", i)
		}
	}
}

// tick sets the server's clock.
func (s *server) tick(now time.Duration) {
	s.Now = 1_800_000_000_000_000 + time.Duration(float64(now)*s.rate+float64(s.ahead)).Microseconds()
}

// call sends f to a server, and its answer back; ok is false where none comes in time. A call
// may be carried out twice, late, or without an answer.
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
			w.in(trip()+w.upTo(time.Second), arrive) // once more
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

// in does something after that time.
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
