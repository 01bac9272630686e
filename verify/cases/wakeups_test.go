//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// startWaiter calls Lock in a new goroutine, and returns once the claim is queued at the given
// position or has finished. The goroutine releases the lock immediately and sends the result on the
// channel.
func startWaiter(t *testing.T, l *redlatch.Locker, name string, position int, o redlatch.Options, held func()) <-chan error {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		h, err := l.Lock(t.Context(), name, o)
		if err == nil {
			if held != nil {
				held()
			}
			if err = unlock(h); errors.Is(err, redlatch.ErrLost) { // a short lease may expire on a busy machine
				err = nil
			}
		}
		done <- err
	}()
	servertest.Eventually(t, testTimeout, fmt.Sprintf("%d waiters for %q", position, name), func() bool {
		q, err := l.Inspect(t.Context(), name)
		return err == nil && len(q.Waiters()) == position || len(done) > 0
	})
	return done
}

func awaitDone(t *testing.T, within time.Duration, what string, done <-chan error) {
	t.Helper()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	case <-time.After(within):
		t.Fatalf("%s: still waiting after %v", what, within)
	}
}

func TestWK03SubscriptionOutlivesShortWaits(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	store := redisAt(t, &redis.Options{Addr: p.server.Addr(), PoolSize: 3})
	l := locker(t, store, retryConfig("a"))
	b := p.process(t, "b")
	names := []string{"wk03-x", "wk03-y"}
	var work sync.WaitGroup
	for _, name := range names {
		work.Go(func() {
			for i := range 15 {
				first := mustLock(t, b, name, redlatch.Options{TTL: long})
				held, err := l.Lock(t.Context(), name, redlatch.Options{TTL: long, MaxWait: time.Duration(1+i%5) * time.Millisecond})
				if err == nil {
					t.Error("two concurrent holders")
					_ = held.Unlock()
				} else if !errors.Is(err, redlatch.ErrHeld) && !errors.Is(err, redlatch.ErrUnavailable) {
					t.Errorf("a short wait: %v", err)
				}
				mustUnlock(t, first)
			}
		})
	}
	work.Wait()
	for _, name := range names {
		free(t, b, name)
		first := mustLock(t, b, name, redlatch.Options{TTL: long})
		got := startWaiter(t, l, name, 1, redlatch.Options{TTL: long}, nil)
		mustUnlock(t, first)
		awaitDone(t, testTimeout, "a wait after many timeouts", got)
	}
	// Each process has one subscription, regardless of names and waits, and none leaks.
	if n := len(p.do(t, "PUBSUB", "CHANNELS").([]any)); n > 2*2+1 {
		t.Errorf("%d channels of two processes", n)
	}
	if list, _ := p.do(t, "CLIENT", "LIST").(string); strings.Count(list, "\n") > 3+1+20+1+1+2 { // the last two are each process's batch connection
		t.Errorf("connections:\n%s", list)
	}
	_ = l.Close(t.Context())
	_ = store.Close()
	servertest.Eventually(t, testTimeout, "a closed store to unsubscribe", func() bool {
		return len(p.do(t, "PUBSUB", "CHANNELS").([]any)) <= 3
	})
}

func TestWK06CancelledWaitersOnADeadConnectionReturn(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l, b := p.unsharedProcess(t, "a"), p.process(t, "b")
	for round := range 2 {
		first := mustLock(t, b, "wk06", redlatch.Options{TTL: long})
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		for range 50 {
			work.Go(func() {
				held, err := l.Lock(ctx, "wk06", redlatch.Options{TTL: long})
				if err == nil {
					t.Error("two concurrent holders")
					_ = held.Unlock()
				}
			})
		}
		queued(t, b, "wk06", 50)
		var cut sync.WaitGroup
		cut.Go(func() {
			p.do(t, "CLIENT", "KILL", "TYPE", "pubsub")
			p.do(t, "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
		})
		cancel()
		cut.Wait()
		back := make(chan error, 1)
		go func() { work.Wait(); back <- nil }()
		awaitDone(t, testTimeout, fmt.Sprintf("round %d: the cancelled waiters", round), back)
		mustUnlock(t, first)
		mustUnlock(t, mustLock(t, l, "wk06", redlatch.Options{TTL: long}))
	}
	free(t, b, "wk06")
}

// scriptCalls returns the number of scripts that the server has executed.
func scriptCalls(p backend) int {
	calls := p.server.CommandStats()
	return calls["evalsha"] + calls["eval"]
}

func TestWK11WaitersSendNothingAndWK18AReleaseWakesOne(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	const processes, each = 10, 10
	first := mustLock(t, p.process(t, "holder"), "wk11", redlatch.Options{TTL: long})
	ctx, cancel := context.WithCancel(t.Context())
	got := make(chan *redlatch.Held, processes*each)
	var work sync.WaitGroup
	var lockers []*redlatch.Locker
	for i := range processes {
		l := p.unsharedProcess(t, fmt.Sprint("waiter", i))
		lockers = append(lockers, l)
		for range each {
			work.Go(func() {
				if held, err := l.Lock(ctx, "wk11", redlatch.Options{TTL: long}); err == nil {
					got <- held
				}
			})
		}
	}
	queued(t, lockers[0], "wk11", processes*each)
	commands := func() (sum int) {
		for name, n := range p.server.CommandStats() {
			if name != "info" {
				sum += n
			}
		}
		return sum
	}
	// Each process polls after subscribing and then every ten seconds, at about fifteen commands
	// per poll. A subscription that times out on a busy machine causes extra polls, so both
	// measurements are repeated if needed.
	servertest.Eventually(t, testTimeout, "100 waiters to cost less than 300 commands a second", func() bool {
		before, began := commands(), time.Now()
		pings := p.server.CommandStats()["ping"]
		servertest.Eventually(t, testTimeout, "two rounds of pings", func() bool {
			return p.server.CommandStats()["ping"] >= pings+2*processes
		})
		return float64(commands()-before)/time.Since(began).Seconds() < 300
	})
	for n := processes * each; n >= processes*each/2; {
		before := scriptCalls(p)
		mustUnlock(t, first)
		select {
		case first = <-got:
			n = scriptCalls(p) - before
		case <-time.After(testTimeout):
			t.Fatalf("the last release made %d calls, and now no waiter is woken", n)
		}
	}
	cancel()
	mustUnlock(t, first)
	work.Wait()
	for len(got) > 0 {
		mustUnlock(t, <-got)
	}
}

func TestWK12ReadOnlyServerIsUnavailable(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	store := p.store(t)
	fail := locker(t, store, redlatch.Config{})
	wait := locker(t, store, redlatch.Config{OnUnavailable: redlatch.Wait})
	first := mustLock(t, fail, "wk12", redlatch.Options{TTL: long})
	p.do(t, "REPLICAOF", "127.0.0.1", "1")
	before, began := scriptCalls(p), time.Now()
	var work sync.WaitGroup
	for name, l := range map[string]*redlatch.Locker{"wk12": wait, "wk12-free": wait, "wk12-fail": fail} {
		work.Go(func() {
			err := untilErrorContains("READONLY", func() error {
				_, err := l.Lock(t.Context(), name, redlatch.Options{TTL: long, MaxWait: 10 * time.Second})
				return err
			})
			mustBe(t, err, redlatch.ErrUnavailable)
			if err == nil || !strings.Contains(err.Error(), "READONLY") {
				t.Errorf("%s: the error does not contain READONLY: %v", name, err)
			}
		})
	}
	work.Wait()
	// Waiters and withdrawals make about 40 calls per second. A loop without a delay makes thousands.
	if n, took := scriptCalls(p)-before, time.Since(began); float64(n) > 200*took.Seconds() {
		t.Errorf("three waiters made %d calls in %v", n, took)
	}
	p.do(t, "REPLICAOF", "NO", "ONE")
	mustUnlock(t, first)
	mustUnlock(t, mustLock(t, wait, "wk12", redlatch.Options{}))
}

func TestWK20HundredsOfWaitersCancelTogether(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		waiters := 200
		if p.dir != "" {
			waiters = 20 // every operation rewrites the whole lock file
		}
		l := p.unsharedProcess(t, "a")
		first := mustLock(t, p.process(t, "b"), "wk20", redlatch.Options{TTL: long})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		back := make(chan error, waiters)
		for range waiters {
			go func() {
				held, err := l.Lock(ctx, "wk20", redlatch.Options{TTL: long})
				if err == nil {
					err = errors.Join(errors.New("two concurrent holders"), held.Unlock())
				} else if errors.Is(err, context.Canceled) {
					err = nil
				}
				back <- err
			}()
		}
		queued(t, l, "wk20", waiters)
		cancel()
		for range waiters {
			awaitDone(t, testTimeout, "a waiter that was cancelled", back)
		}
		queued(t, l, "wk20", 0)
		mustUnlock(t, first)
		mustUnlock(t, mustLock(t, l, "wk20", redlatch.Options{}))
	})
}
