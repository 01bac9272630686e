package engine

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A crowd is a number of processes whose callers acquire one lock, hold it, and pause.
type crowd struct {
	processes, callers int
	options            redlatch.Options
	timeout            time.Duration // of each call's context, or 0
	hold               time.Duration // the default is 5 ms
	maxPause           time.Duration // the default is 20 ms

	rate         float64   // calls that arrive each second at random times, in addition to the callers
	holdSpread   spread    // nil makes all holds equal
	stall        time.Time // a hold that would end during stallLength from then lasts until that is over
	stallLength  time.Duration
	lockerIsNew  bool // each call has its own Locker, as a command has
	firstProcess int  // keeps the process IDs and the random numbers of two crowds apart

	calls, served, failed atomic.Int64 // failed omits ErrHeld
	meter                 useMeter

	mu  sync.Mutex
	log []call
}

// A spread returns a hold's length as a multiple of the mean.
type spread func(*rand.Rand) float64

func similarHolds(random *rand.Rand) float64 { return 0.8 + 0.4*random.Float64() }
func unequalHolds(random *rand.Rand) float64 { return random.ExpFloat64() }

// A call is a finished attempt to acquire the lock.
type call struct {
	pid          int
	began, ended time.Time
	err          error
}

// capacity returns how many callers can hold the lock at a time.
func (c *crowd) capacity() int {
	if c.options.Shared {
		return lease.Whole
	}
	return max(c.options.Slots, 1) / max(c.options.Weight, 1)
}

// start runs the crowd until stop is called. That also ends the calls that are waiting.
func (c *crowd) start(t *testing.T, b Backend) (stop func()) {
	return c.startWith(t, func() driver.Store { return newStore(t, b) })
}

// startWith is like start. Each Locker gets its store from open.
func (c *crowd) startWith(t *testing.T, open func() driver.Store) (stop func()) {
	c.meter.capacity = c.capacity()
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for process := c.firstProcess; process < c.firstProcess+c.processes; process++ {
		callOnce := c.newProcess(ctx, t, process+1, open)
		for caller := range c.callers {
			random := rand.New(rand.NewPCG(uint64(process), uint64(caller)))
			maxPause := cmp.Or(c.maxPause, 20*time.Millisecond)
			callers.Go(func() {
				for elapsed.Pause(ctx, random.N(maxPause)) {
					callOnce(c.drawHold(random))
				}
			})
		}
		if c.rate > 0 {
			random := rand.New(rand.NewPCG(uint64(process), uint64(c.callers)))
			meanInterval := float64(time.Second) * float64(c.processes) / c.rate
			callers.Go(func() {
				for elapsed.Pause(ctx, time.Duration(random.ExpFloat64()*meanInterval)) {
					hold := c.drawHold(random)
					callers.Go(func() { callOnce(hold) })
				}
			})
		}
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// lastCommandID gives each call with a new Locker its own process ID.
var lastCommandID atomic.Int64

// newProcess returns a function that makes one call of the process.
func (c *crowd) newProcess(running context.Context, t *testing.T, pid int, open func() driver.Store) func(hold time.Duration) {
	newLocker := func(pid int) *redlatch.Locker {
		owner := redlatch.Owner{Name: "deploy@web-1", Host: "web-1", Command: "worker.py", PID: pid}
		locks, err := redlatch.New(open(), redlatch.Config{Owner: owner})
		if err != nil {
			panic(err) // only the test's own goroutine can end the test
		}
		t.Cleanup(func() { _ = locks.Close(context.Background()) })
		return locks
	}
	if c.lockerIsNew {
		return func(hold time.Duration) { c.call(running, t, newLocker(int(lastCommandID.Add(1))), hold) }
	}
	locks := newLocker(pid)
	return func(hold time.Duration) { c.call(running, t, locks, hold) }
}

func (c *crowd) drawHold(random *rand.Rand) time.Duration {
	mean := cmp.Or(c.hold, 5*time.Millisecond)
	if c.holdSpread == nil {
		return mean
	}
	return time.Duration(float64(mean) * c.holdSpread(random))
}

func (c *crowd) call(running context.Context, t *testing.T, locks *redlatch.Locker, hold time.Duration) {
	ctx := running
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	c.calls.Add(1)
	c.meter.add(1, 0)
	began := time.Now()
	held, err := locks.Lock(ctx, name, c.options)
	c.mu.Lock()
	c.log = append(c.log, call{pid: locks.Owner().PID, began: began, ended: time.Now(), err: err})
	c.mu.Unlock()
	if err != nil {
		c.meter.add(-1, 0)
		if !errors.Is(err, redlatch.ErrHeld) && running.Err() == nil {
			c.failed.Add(1)
		}
		return
	}
	if holders := c.meter.add(0, 1); holders > c.capacity() {
		t.Errorf("%d callers hold the lock", holders)
	}
	c.served.Add(1)
	elapsed.Pause(running, hold)
	if sinceStall := time.Since(c.stall); sinceStall >= 0 && sinceStall < c.stallLength {
		elapsed.Pause(running, c.stallLength-sinceStall)
	}
	c.meter.add(-1, -1)
	_ = held.Unlock() // it fails during an outage
}

// fairness returns Jain's index of the processes' holds: 1 for equal shares, and 1/n if one has them all.
func (c *crowd) fairness() float64 {
	holds := make(map[int]float64)
	for _, call := range c.log {
		if call.err == nil {
			holds[call.pid]++
		}
	}
	var sum, squares float64
	for _, n := range holds {
		sum += n
		squares += n * n
	}
	return sum * sum / squares / float64(c.processes)
}

// servedInASecond returns the number of holds in the next second.
func (c *crowd) servedInASecond() int64 {
	before := c.served.Load()
	time.Sleep(time.Second)
	return c.served.Load() - before
}

// A useMeter measures how long a lock's slots are wanted, and how long they are in use.
type useMeter struct {
	capacity int

	mu               sync.Mutex
	callers, holders int // callers includes the holders
	changed          time.Time
	wanted, used     time.Duration
}

// add changes the numbers of callers and holders, and returns the holders.
func (m *useMeter) add(callers, holders int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.callers > 0 {
		m.wanted += time.Since(m.changed) * time.Duration(min(m.callers, m.capacity))
		m.used += time.Since(m.changed) * time.Duration(m.holders)
	}
	m.changed = time.Now()
	m.callers += callers
	m.holders += holders
	return m.holders
}

func (m *useMeter) totals() (wanted, used time.Duration) {
	m.add(0, 0)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.wanted, m.used
}

// useDuring returns the share of the next period's wanted time in which the slots are in use.
func (m *useMeter) useDuring(period time.Duration) float64 {
	wantedBefore, usedBefore := m.totals()
	time.Sleep(period)
	wanted, used := m.totals()
	return float64(used-usedBefore) / float64(max(wanted-wantedBefore, 1))
}
