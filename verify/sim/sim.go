// Package sim simulates redlatch deterministically in virtual time. Processes pause, suspend and
// crash. Clocks drift and step. The network partitions, and delays, drops and duplicates messages.
// The Redis server crashes, restarts without its data and fails over, and clients of other libraries bypass the
// queue. A seed always produces the same run.
//
// The simulator runs the production state machines for acquisition (lease.Ask), renewal
// (lease.Keeper, lease.Terms) and Redis claim tracking (internal/lines). The server is
// internal/testing/redismodel, which a redisstore test compares with the Lua scripts. The I/O loops of the
// root package and redisstore are imitated in worker.go and process.go.
//
// Parsing, permissions and memory limits are not simulated.
package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Config describes one run.
type Config struct {
	Seed    uint64
	Without []int // indexes of the faults to skip
	Calm    bool  // no request is lost, late or duplicated
	Strict  bool  // wait for all replicas, so that failovers lose no lock
	Crowds  bool  // use read-write locks and semaphores
	Trace   int   // number of trailing events to keep
}

// Result is the outcome of a run.
type Result struct {
	Config   Config
	Steps    int
	Holds    int
	Lost     int // holds that were lost
	Gone     int // failed acquisitions
	Kept     int // grants that a final call kept
	Restored int // locks that their holders wrote again after a restart
	Faults   []string
	Failure  string // empty if all invariants held
	Kind     string // identifies the violated invariant across runs
	At       time.Duration
	Trace    []string
	Virtual  time.Duration
	Revived  int // holds with a stale fence restored by a failover; a known limitation
	Together int // permitted overlaps of shared holds
	Overlaps int // unavoidable overlaps after data loss or a forward clock step
}

// Run runs one simulation.
func Run(g Config) Result {
	w := newWorld(g)
	w.run()
	r := w.result
	r.Config, r.Steps, r.Virtual, r.Trace = g, w.steps, time.Duration(w.now), w.trace.lines()
	for i, f := range w.faults {
		r.Faults = append(r.Faults, fmt.Sprintf("%d: %s", i, f))
	}
	return r
}

// world is the state of one run. Times are nanoseconds of true time, which the simulated processes
// cannot read.
type world struct {
	config Config
	rand   *rand.Rand
	now    int64
	steps  int
	queue  events
	seq    uint64
	trace  trace
	result Result
	over   bool

	plan    plan
	faults  []fault
	server  *server
	procs   []*process
	names   []string
	checker checker
	ids     uint64
	quiet   bool // the fault phase has ended
}

// maxSteps is the limit at which a run fails as a livelock.
const maxSteps = 2_000_000

func newWorld(g Config) *world {
	w := &world{config: g, rand: rand.New(rand.NewPCG(g.Seed, 0x5eed)), trace: trace{most: g.Trace}}
	w.plan = newPlan(w.rand)
	w.plan.ages = g.Seed%5 == 4 // uses no random number, so that recorded seeds stay valid
	if g.Strict {
		w.plan = w.plan.waitingForReplicas()
	}
	if g.Crowds {
		w.plan.shares, w.plan.crowds = false, true
	}
	w.plan.restores = g.Seed%3 != 1 // also without a random number
	if g.Seed%12 == 0 && !g.Strict && !g.Crowds {
		w.plan = w.plan.withOnlyRestarts()
	}
	w.plan.finals = g.Seed%2 == 1 && !w.plan.shares
	w.faults = newFaults(w.rand, w.plan)
	w.checker.init(w)
	w.server = newServer(w)
	for i := range w.plan.names {
		w.names = append(w.names, fmt.Sprintf("lock:n%d", i))
	}
	for i := range w.plan.processes {
		w.procs = append(w.procs, newProcess(w, i, 1))
	}
	for i := range w.plan.foreign {
		newForeignClient(w, i)
	}
	for i, f := range w.faults {
		if !slices.Contains(g.Without, i) {
			w.at(int64(f.at), func() { f.inject(w) })
		}
	}
	w.at(int64(w.plan.faultsEnd), w.calm)
	w.at(int64(checkInterval), w.checker.checkLiveness)
	return w
}

func (w *world) run() {
	for !w.over && len(w.queue) > 0 {
		e := w.queue.pop()
		w.now = e.at
		w.steps++
		if w.steps > maxSteps {
			w.fail("livelock: %d steps", w.steps)
			return
		}
		e.do()
	}
	if !w.over {
		w.checker.checkIdle()
	}
}

// at schedules do to run at time t.
func (w *world) at(t int64, do func()) {
	w.seq++
	w.queue.push(event{at: max(t, w.now), seq: w.seq, do: do})
}

func (w *world) after(d time.Duration, do func()) { w.at(w.now+int64(d), do) }

func (w *world) fail(format string, args ...any) {
	if w.over {
		return
	}
	w.over = true
	w.result.Kind = format
	w.result.Failure, w.result.At = fmt.Sprintf(format, args...), time.Duration(w.now)
	w.tracef("FAILED: %s", w.result.Failure)
}

func (w *world) tracef(format string, args ...any) {
	if w.trace.most > 0 {
		w.trace.add(fmt.Sprintf("%12.6f  ", time.Duration(w.now).Seconds()) + fmt.Sprintf(format, args...))
	}
}

func (w *world) chance(p float64) bool { return p > 0 && w.rand.Float64() < p }

func (w *world) between(least, most time.Duration) time.Duration {
	if most <= least {
		return least
	}
	return least + w.rand.N(most-least)
}

// calm ends the fault phase. The system must now recover.
func (w *world) calm() {
	w.quiet = true
	w.tracef("fault phase ended")
	for _, p := range w.procs {
		p.stall, p.stallRenewal = 0, 0
		stray := p.oldMasterUntil > w.now
		p.cutUntil, p.faultyUntil = min(p.cutUntil, w.now), max(p.asleep, min(p.faultyUntil, w.now+int64(2*readTimeout)))
		if stray {
			p.reconnect()
		}
	}
	w.server.heal()
}

// event is a scheduled action. Simultaneous events run in the order they were scheduled.
type event struct {
	at  int64
	seq uint64
	do  func()
}

type events []event

func (h events) less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].seq < h[j].seq
}

func (h *events) push(e event) {
	*h = append(*h, e)
	q := *h
	for i := len(q) - 1; i > 0; {
		up := (i - 1) / 2
		if !q.less(i, up) {
			return
		}
		q[i], q[up] = q[up], q[i]
		i = up
	}
}

func (h *events) pop() event {
	q := *h
	first, last := q[0], len(q)-1
	q[0] = q[last]
	q[last] = event{}
	q = q[:last]
	*h = q
	for i := 0; ; {
		least := i
		for _, down := range [2]int{2*i + 1, 2*i + 2} {
			if down < last && q.less(down, least) {
				least = down
			}
		}
		if least == i {
			return first
		}
		q[i], q[least] = q[least], q[i]
		i = least
	}
}

// trace keeps the last events.
type trace struct {
	most int
	all  []string
	next int
}

func (t *trace) add(line string) {
	if len(t.all) < t.most {
		t.all = append(t.all, line)
		return
	}
	t.all[t.next] = line
	t.next = (t.next + 1) % t.most
}

func (t *trace) lines() []string {
	return append(append([]string{}, t.all[t.next:]...), t.all[:t.next]...)
}
