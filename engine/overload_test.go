package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A database is a Backend that is 1 ms away. As on a row, its writes take turns, and each one that
// has been sent is applied even if its caller gives up.
type database struct {
	*memory

	row    chan struct{} // locked during a write
	down   atomic.Bool
	writes atomic.Int64
}

const (
	databaseRoundTrip = time.Millisecond
	commitTime        = 2 * time.Millisecond
)

func newDatabase() *database { return &database{memory: newMemory(0), row: make(chan struct{}, 1)} }

func (d *database) statement(ctx context.Context, run func(context.Context)) error {
	if d.down.Load() {
		return &driver.Fault{Err: errors.New("connection refused")}
	}
	time.Sleep(databaseRoundTrip / 2)
	run(context.WithoutCancel(ctx))
	time.Sleep(databaseRoundTrip / 2)
	return ctx.Err()
}

func (d *database) Load(ctx context.Context, name string) (rec Record, err error) {
	err = d.statement(ctx, func(ctx context.Context) { rec, _ = d.memory.Load(ctx, name) })
	return rec, err
}

func (d *database) Swap(ctx context.Context, old, next Record) (swapped bool, err error) {
	err = d.statement(ctx, func(ctx context.Context) {
		d.row <- struct{}{}
		defer func() { <-d.row }()
		if current, _ := d.memory.Load(ctx, next.Name); current.Version == old.Version {
			time.Sleep(commitTime)
			swapped, _ = d.memory.Swap(ctx, old, next)
			d.writes.Add(1)
		}
	})
	return swapped, err
}

// A crowd is a number of processes whose callers hold one lock for 5 ms, and pause for up to 20 ms.
type crowd struct {
	processes, callers int
	options            redlatch.Options
	timeout            time.Duration // of each call's context, or 0

	calls, served, failed atomic.Int64 // failed omits ErrHeld
	holders               atomic.Int64
}

// start runs the crowd until stop is called.
func (c *crowd) start(t *testing.T, b Backend) (stop func()) {
	var callers sync.WaitGroup
	var stopped atomic.Bool
	for process := range c.processes {
		locks, err := redlatch.New(newStore(t, b), redlatch.Config{Owner: redlatch.Owner{Name: "u", Host: "h", PID: process + 1}})
		must(t, err)
		t.Cleanup(func() { _ = locks.Close(context.Background()) })
		for caller := range c.callers {
			random := rand.New(rand.NewPCG(uint64(process), uint64(caller)))
			pause := func() { time.Sleep(time.Duration(random.Int64N(int64(20 * time.Millisecond)))) }
			callers.Go(func() {
				for pause(); !stopped.Load(); pause() {
					c.call(t, locks)
				}
			})
		}
	}
	return func() {
		stopped.Store(true)
		callers.Wait()
	}
}

func (c *crowd) call(t *testing.T, locks *redlatch.Locker) {
	ctx := t.Context()
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	c.calls.Add(1)
	held, err := locks.Lock(ctx, name, c.options)
	if err != nil {
		if !errors.Is(err, redlatch.ErrHeld) {
			c.failed.Add(1)
		}
		return
	}
	if c.holders.Add(1) > 1 {
		t.Error("two callers hold the lock")
	}
	c.served.Add(1)
	time.Sleep(5 * time.Millisecond)
	c.holders.Add(-1)
	_ = held.Unlock() // it fails during an outage
}

// servedInASecond returns the number of holds in the next second.
func (c *crowd) servedInASecond() int64 {
	before := c.served.Load()
	time.Sleep(time.Second)
	return c.served.Load() - before
}

// mustSettle checks that the lock becomes free, and that no write follows.
func (d *database) mustSettle(t *testing.T) {
	t.Helper()
	time.Sleep(500 * time.Millisecond)
	before := d.writes.Load()
	q, err := newStore(t, d).Inspect(t.Context(), name)
	must(t, err)
	time.Sleep(time.Second)
	if writes := d.writes.Load() - before; writes > 0 || len(q.Claims) > 0 {
		t.Errorf("after the last call, %d claims remained and %d writes followed", len(q.Claims), writes)
	}
}

// Patient callers get about 65 holds a second. Random pauses make a crowd's rate vary from 35 to 100.
const minPatientRate, minCrowdRate = 40, 15

func TestCrowdOfProcessesWithShortWaitsIsServed(t *testing.T) {
	const wait = 100 * time.Millisecond
	for title, c := range map[string]*crowd{
		"MaxWait":     {processes: 32, callers: 1, options: redlatch.Options{MaxWait: wait}},
		"a deadline":  {processes: 32, callers: 1, timeout: wait},
		"two callers": {processes: 32, callers: 2, options: redlatch.Options{MaxWait: wait}},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDatabase()
				stop := c.start(t, d)
				time.Sleep(500 * time.Millisecond)
				rate := c.servedInASecond()
				stop()
				t.Logf("%d holds a second; %d of %d calls failed", rate, c.failed.Load(), c.calls.Load())
				if rate < minCrowdRate || c.failed.Load() > c.calls.Load()/10 {
					t.Error("the crowd is not served")
				}
				d.mustSettle(t)
			})
		})
	}
}

func TestOutageLeavesNoBacklog(t *testing.T) {
	for _, callers := range []int{1, 8} {
		t.Run(fmt.Sprint(callers, " callers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDatabase()
				c := &crowd{processes: 4, callers: callers, options: redlatch.Options{MaxWait: 90 * time.Millisecond}}
				stop := c.start(t, d)
				time.Sleep(200 * time.Millisecond)
				d.down.Store(true)
				time.Sleep(2 * time.Second)
				d.down.Store(false)
				time.Sleep(1200 * time.Millisecond) // a failed release or join is repeated within a second
				rate := c.servedInASecond()
				stop()
				q, err := newStore(t, d).Inspect(t.Context(), name)
				must(t, err)
				tombstones := 0
				for range q.Tombstones() {
					tombstones++
				}
				t.Logf("%d holds a second, and %d tombstones", rate, tombstones)
				if rate < minCrowdRate || tombstones > 2*c.processes {
					t.Error("the outage has left a backlog")
				}
				d.mustSettle(t)
			})
		})
	}
}

func TestWaitersFarBackPollRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := newDatabase(), &crowd{processes: 32, callers: 1}
		stop := c.start(t, d)
		time.Sleep(500 * time.Millisecond)
		before := d.loads.Load()
		rate := c.servedInASecond()
		readsPerHold := (d.loads.Load() - before) / max(rate, 1)
		stop()
		t.Logf("%d holds a second, with %d reads each", rate, readsPerHold)
		if rate < minPatientRate || readsPerHold > 26 {
			t.Error("the waiters poll too often or too late")
		}
	})
}

func TestLongHoldDoesNotSlowTheNextHandoffs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(0)
		s, other := newStore(t, m), newStore(t, m)
		var ahead []lease.Claim
		for range 4 {
			c := claim(long)
			_, err := other.Join(t.Context(), name, c)
			must(t, err)
			ahead = append(ahead, c)
		}
		locks, err := redlatch.New(s, redlatch.Config{})
		must(t, err)
		defer func() { _ = locks.Close(t.Context()) }()
		acquired := make(chan error)
		go func() {
			_, err := locks.Lock(t.Context(), name, redlatch.Options{})
			acquired <- err
		}()
		leave := func(claims []lease.Claim) {
			for _, c := range claims {
				_, err := other.Leave(t.Context(), name, c.ID, 0, lease.Seal{})
				must(t, err)
			}
		}

		time.Sleep(2 * time.Second)
		leave(ahead[:1])
		for loads := m.loads.Load(); m.loads.Load() == loads; synctest.Wait() { // until the waiter polls
			time.Sleep(time.Millisecond)
		}
		leave(ahead[1:])
		start := time.Now()
		must(t, <-acquired)
		if took := time.Since(start); took > 20*time.Millisecond {
			t.Errorf("the waiter noticed its grant after %v", took)
		}
	})
}
