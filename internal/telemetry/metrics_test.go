package telemetry

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/memstore"
)

// counts is a Recorder that sums by result, outcome, reason and gauge.
type counts struct {
	mu sync.Mutex
	n  map[string]int
}

func newCounts() *counts { return &counts{n: make(map[string]int)} }

func (c *counts) add(key string, delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n[key] += delta
}

func (c *counts) read() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.n)
}

func (c *counts) Request(_ context.Context, r Result, _ time.Duration) { c.add(string(r), 1) }
func (c *counts) Hold(_ context.Context, o Outcome, _ time.Duration)   { c.add(string(o), 1) }
func (c *counts) Loss(_ context.Context, reason string)                { c.add(reason, 1) }
func (c *counts) LateRenewal(context.Context)                          { c.add("late", 1) }
func (c *counts) AddActive(_ context.Context, delta int)               { c.add("active", delta) }
func (c *counts) AddQueued(_ context.Context, delta int)               { c.add("queued", delta) }

func (c *counts) newLocker(t *testing.T, store *drivertest.Faulty, cfg redlatch.Config) *redlatch.Locker {
	cfg.Observer = Metrics(nil, func(string) Recorder { return c })
	locks, err := redlatch.New(store, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return locks
}

func TestGaugesReturnToZero(t *testing.T) {
	c := newCounts()
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) { runRandomWorkload(t, c, seed) })
		if n := c.read(); n["active"] != 0 || n["queued"] != 0 {
			t.Fatalf("seed %d: %d active and %d queued, want none", seed, n["active"], n["queued"])
		}
	}
	n := c.read()
	t.Log(n)
	for _, path := range []string{"timeout", "closed", "unavailable", "released", "abandoned", "release_failed", "broken", "max_hold"} {
		if n[path] == 0 {
			t.Errorf("the workload never reached %q", path)
		}
	}
}

// runRandomWorkload interrupts concurrent operations with an outage, a Close or a Shutdown.
func runRandomWorkload(t *testing.T, c *counts, seed uint64) {
	store := drivertest.NewFaulty(memstore.New(), seed, drivertest.Faults{})
	locks := c.newLocker(t, store, redlatch.Config{KeepOnClose: seed%5 == 0})
	var workers sync.WaitGroup
	for worker := range uint64(8) {
		workers.Go(func() {
			rng := rand.New(rand.NewPCG(seed, worker))
			for range 20 {
				randomOperation(t.Context(), locks, rng)
			}
		})
	}
	time.Sleep(time.Duration(seed) * 20 * time.Millisecond)
	if seed%3 == 0 {
		store.Set(drivertest.Faults{LoseRequest: .5, LoseReply: .5})
		time.Sleep(time.Second)
	}
	// Close is not combined with the outage: an Unlock would wait for its retries on a mutex, which
	// stops virtual time.
	if seed%3 == 1 {
		_ = locks.Close(t.Context()) // may report a broken lock
	} else if err := locks.Shutdown(t.Context()); err != nil {
		t.Errorf("seed %d: %v", seed, err)
	}
	workers.Wait()
	synctest.Wait()
}

// randomOperation ignores errors, because the gauges must balance after any of them.
func randomOperation(ctx context.Context, locks *redlatch.Locker, rng *rand.Rand) {
	name := strconv.Itoa(rng.IntN(2))
	o := redlatch.Options{MaxWait: 300 * time.Millisecond, MaxHold: 100 * time.Millisecond, Reentrant: true, Shared: rng.IntN(10) == 0}
	held, err := locks.Lock(ctx, name, o)
	if err != nil {
		return
	}
	switch rng.IntN(16) {
	case 0:
		time.Sleep(2 * o.MaxHold)
	case 1:
		_, _ = locks.Break(ctx, name, redlatch.BreakOptions{Fence: held.Fence()})
	case 2:
		_ = held.Seal(10*time.Millisecond, "")
	case 3:
		token := held.Token()
		held.Abandon()
		if resumed, err := locks.Resume(ctx, name, token, o); err == nil {
			held = resumed
		}
	case 4, 5: // reenters one name and acquires the other
		if all, err := locks.LockAll(held.Context(), []string{"0", "1"}, o); err == nil {
			_ = all.Unlock()
		}
	case 6, 7, 8:
		time.Sleep(o.MaxHold / 2)
	default:
		time.Sleep(time.Millisecond) // short enough for a handoff
	}
	if held.Unlock() != nil {
		_ = held.Unlock()
	}
}

func TestRequestsAndLossesAreClassified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx, o := newCounts(), t.Context(), redlatch.Options{}
		store := drivertest.NewFaulty(memstore.New(), 1, drivertest.Faults{})
		locks := c.newLocker(t, store, redlatch.Config{MaxWaiters: 1})
		lock := func(ctx context.Context, name string, o redlatch.Options, want Result) *redlatch.Held {
			t.Helper()
			before := c.read()[string(want)]
			held, err := locks.Lock(ctx, name, o)
			if c.read()[string(want)] != before+1 {
				t.Errorf("error %v was not counted as %s: %v", err, want, c.read())
			}
			return held
		}
		held := lock(ctx, "x", o, Acquired)
		lock(ctx, "x", redlatch.Options{MaxAttempts: 1}, Held)
		lock(ctx, "x", redlatch.Options{MaxWait: time.Second}, Timeout)
		short, stop := context.WithTimeoutCause(ctx, time.Second, errors.New("too slow"))
		defer stop()
		lock(short, "x", o, Timeout)
		canceled, cancel := context.WithCancelCause(ctx)
		time.AfterFunc(time.Second, func() {
			lock(ctx, "x", o, QueueFull)
			cancel(errors.New("the client disconnected"))
		})
		lock(canceled, "x", o, Canceled)
		lock(canceled, "", o, Error)
		failedGroup, fail := context.WithCancelCause(ctx)
		fail(redlatch.ErrUnavailable) // the error of another goroutine
		lock(failedGroup, "x", o, Canceled)

		// Only the release discovers this loss.
		if err := locks.Release(ctx, "x", held.Token()); err != nil {
			t.Error(err)
		}
		next := lock(ctx, "x", o, Acquired)
		unlockErr := held.Unlock()
		_, resumeErr := locks.Resume(ctx, "x", held.Token(), o)
		synctest.Wait()
		if n := c.read(); n["taken"] != 1 || n["error"] != 2 {
			t.Errorf("%v and %v were counted as %v", unlockErr, resumeErr, n)
		}

		if err := next.Seal(time.Hour, ""); err != nil {
			t.Error(err)
		}
		lock(ctx, "x", redlatch.Options{MaxWait: time.Second}, Sealed)
		lock(ctx, "z", o, Acquired)
		store.Set(drivertest.Faults{LoseRequest: 1})
		lock(ctx, "y", o, Unavailable)
		err := locks.Close(ctx)
		if n := c.read(); n["release_failed"] != 1 || n["active"] != 0 {
			t.Errorf("%v was counted as %v", err, n)
		}
		lock(ctx, "y", o, Closed)
	})
}

func TestGroupsAreBounded(t *testing.T) {
	groups := make(map[string]*counts)
	observer := Metrics(func(name string) string { return name }, func(group string) Recorder {
		groups[group] = newCounts()
		return groups[group]
	})
	const names = 3 * maxGroups
	for i := range names {
		observer.Acquired(redlatch.Event{Name: strconv.Itoa(i)})
	}
	if other := groups[overflowGroup].read()["active"]; len(groups) != maxGroups+1 || other != names-maxGroups {
		t.Errorf("%d names made %d groups, with %d in the overflow group", names, len(groups), other)
	}
	for i := range names {
		observer.Released(redlatch.Event{Name: strconv.Itoa(names - 1 - i)})
	}
	for group, c := range groups {
		if active := c.read()["active"]; active != 0 {
			t.Errorf("group %s has %d active holds, want 0", group, active)
		}
	}
}
