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
)

// A database is a Backend on another host. As on a row, its writes take turns, and each one that has
// been sent is applied even if its caller gives up.
type database struct {
	*memory

	roundTrip, commit time.Duration
	perKilobyte       time.Duration // see process

	cores  chan struct{} // has a value for each record that is being processed
	row    chan struct{} // locked during a write
	down   atomic.Bool
	writes atomic.Int64
}

func newDatabase() *database {
	return &database{
		memory: newMemory(0), roundTrip: time.Millisecond, commit: 2 * time.Millisecond,
		cores: make(chan struct{}, 2), row: make(chan struct{}, 1),
	}
}

// process spends the processor time that it takes to transfer or store rec.
func (d *database) process(rec Record) {
	d.cores <- struct{}{}
	defer func() { <-d.cores }()
	time.Sleep(d.perKilobyte * time.Duration(len(rec.Data)) / 1000)
}

func (d *database) statement(ctx context.Context, run func(context.Context)) error {
	if d.down.Load() {
		return &driver.Fault{Err: errors.New("connection refused")}
	}
	time.Sleep(d.roundTrip / 2)
	run(context.WithoutCancel(ctx))
	time.Sleep(d.roundTrip / 2)
	return ctx.Err()
}

func (d *database) Load(ctx context.Context, name string) (rec Record, err error) {
	err = d.statement(ctx, func(ctx context.Context) {
		rec, _ = d.memory.Load(ctx, name)
		d.process(rec)
	})
	return rec, err
}

func (d *database) Swap(ctx context.Context, old, next Record) (swapped bool, err error) {
	err = d.statement(ctx, func(ctx context.Context) {
		d.process(next)
		d.row <- struct{}{}
		defer func() { <-d.row }()
		if current := d.current(next.Name); current.Version == old.Version {
			swapped = d.write(ctx, current, next)
		}
	})
	return swapped, err
}

func (d *database) current(name string) Record {
	d.mu.Lock()
	defer d.mu.Unlock()
	rec := d.records[name]
	rec.Now = d.now()
	return rec
}

// write requires the row's lock.
func (d *database) write(ctx context.Context, old, next Record) bool {
	d.process(next)
	time.Sleep(d.commit)
	d.writes.Add(1)
	swapped, _ := d.memory.Swap(ctx, old, next)
	return swapped
}

// A reservingDatabase is a database that is also a Reserver, as MySQL is.
type reservingDatabase struct{ *database }

func (d reservingDatabase) Reserve(ctx context.Context, name string, version int64) error {
	return d.statement(ctx, func(ctx context.Context) {
		d.row <- struct{}{}
		defer func() { <-d.row }()
		if current := d.current(name); current.Version != 0 && current.Version < version {
			reserved := current
			reserved.Version = version
			d.write(ctx, current, reserved)
		}
	})
}

// A crowd is a number of processes whose callers acquire one lock, hold it, and pause.
type crowd struct {
	processes, callers int
	options            redlatch.Options
	timeout            time.Duration // of each call's context, or 0
	hold               time.Duration // the default is 5 ms
	maxPause           time.Duration // the default is 20 ms

	calls, served, failed atomic.Int64 // failed omits ErrHeld
	meter                 useMeter
}

// capacity returns how many callers can hold the lock at a time.
func (c *crowd) capacity() int { return max(c.options.Slots, 1) / max(c.options.Weight, 1) }

// start runs the crowd until stop is called. That also ends the calls that are waiting.
func (c *crowd) start(t *testing.T, b Backend) (stop func()) {
	c.meter.capacity = c.capacity()
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for process := range c.processes {
		owner := redlatch.Owner{Name: "deploy@web-1", Host: "web-1", Command: "worker.py", PID: process + 1}
		locks, err := redlatch.New(newStore(t, b), redlatch.Config{Owner: owner})
		must(t, err)
		t.Cleanup(func() { _ = locks.Close(context.Background()) })
		for caller := range c.callers {
			random := rand.New(rand.NewPCG(uint64(process), uint64(caller)))
			maxPause := cmp.Or(c.maxPause, 20*time.Millisecond)
			callers.Go(func() {
				for elapsed.Pause(ctx, time.Duration(random.Int64N(int64(maxPause)))) {
					c.call(ctx, t, locks)
				}
			})
		}
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

func (c *crowd) call(running context.Context, t *testing.T, locks *redlatch.Locker) {
	ctx := running
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	c.calls.Add(1)
	c.meter.add(1, 0)
	held, err := locks.Lock(ctx, name, c.options)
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
	elapsed.Pause(running, cmp.Or(c.hold, 5*time.Millisecond))
	c.meter.add(-1, -1)
	_ = held.Unlock() // it fails during an outage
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
