//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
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

func TestWK01ReleaseBeforeTheSubscriptionIsNotMissed(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	a := p.process(t, "a")
	for round := range 4 * rounds {
		name := fmt.Sprint("wk01-", round)
		r := relay.Start(t, p.server.Addr())
		b := processAt(t, r.Addr(), "b")
		first := mustLock(t, a, name, redlatch.Options{TTL: long})
		subscribe := r.Hold(relay.Command("SUBSCRIBE"))
		got := make(chan error, 1)
		go func() {
			held, err := b.Lock(t.Context(), name, redlatch.Options{TTL: long})
			if err == nil {
				err = unlock(held)
			}
			got <- err
		}()
		caught(t, subscribe)
		if round%2 == 0 {
			mustUnlock(t, first)
			subscribe.Release()
		} else { // both at the same time
			go subscribe.Release()
			mustUnlock(t, first)
		}
		awaitDone(t, testTimeout, "the waiter", got)
	}
}

func TestWK01ConcurrentWaitsOnManyNames(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	a, b := p.process(t, "a"), p.process(t, "b")
	const names, parallelism = 50 * rounds, 25 // more concurrent calls than pooled connections
	var work sync.WaitGroup
	turns := make(chan struct{}, parallelism)
	for i := range names {
		turns <- struct{}{}
		work.Go(func() {
			defer func() { <-turns }()
			name := fmt.Sprint("wk01-many-", i)
			first := mustLock(t, a, name, redlatch.Options{TTL: long})
			got := make(chan error, 1)
			go func() {
				held, err := b.Lock(t.Context(), name, redlatch.Options{TTL: long, MaxWait: long / 2})
				if err == nil {
					err = unlock(held)
				}
				got <- err
			}()
			mustUnlock(t, first)
			if err := <-got; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	work.Wait()
}

func TestWK02ReleaseReachesEveryWaiterInTurn(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		waiters := 30
		if p.dir != "" {
			waiters = 10 // access to the lock file is serialized
		}
		first := mustLock(t, p.process(t, "b"), "wk02", redlatch.Options{TTL: long})
		var inside atomic.Int32
		var work sync.WaitGroup
		for range waiters {
			work.Go(func() {
				held, err := l.Lock(t.Context(), "wk02", redlatch.Options{TTL: long, MaxWait: long / 2})
				if err != nil {
					t.Errorf("lock: %v", err)
					return
				}
				if inside.Add(1) != 1 {
					t.Error("two concurrent holders")
				}
				inside.Add(-1)
				mustUnlock(t, held)
			})
		}
		mustUnlock(t, first) // while some join and some wait
		work.Wait()
	})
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
			for i := range 15 * rounds {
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

func TestWK05WaiterFollowsADeadHolder(t *testing.T) {
	t.Parallel()
	p := onRedis(t, "--notify-keyspace-events", "")
	c := start(t, childTask{Do: "hold", Redis: p.server.Addr(), Name: "wk05", TTL: 3 * time.Second})
	c.expect("held")
	l := p.process(t, "b")
	got := startWaiter(t, l, "wk05", 1, redlatch.Options{TTL: long, MaxWait: long}, nil)
	c.signal(syscall.SIGKILL)
	awaitDone(t, testTimeout, "the waiter behind a dead holder", got)
}

func TestWK06CancelledWaitersOnADeadConnectionReturn(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l, b := p.unsharedProcess(t, "a"), p.process(t, "b")
	for round := range 2 * rounds {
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

func TestWK08FreeLockIsNeverATimeout(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		var work sync.WaitGroup
		for i := range 10 {
			work.Go(func() {
				name := fmt.Sprint("wk08-", i)
				for range 8 * rounds {
					held, err := l.Lock(t.Context(), name, redlatch.Options{TTL: long, MaxWait: testTimeout})
					if err != nil {
						t.Errorf("Lock of a free lock: %v", err)
						return
					}
					if err := held.Unlock(); err != nil {
						t.Errorf("unlock: %v", err)
					}
				}
			})
		}
		work.Wait()
	})
}

func TestWK09TimeoutIsNotErrHeld(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	l := processAt(t, r.Addr(), "a")
	direct := p.process(t, "b")
	busy := mustLock(t, direct, "wk09-busy", redlatch.Options{TTL: long})
	mustUnlock(t, mustLock(t, l, "warm", redlatch.Options{}))
	r.Delay(relay.Replies, 300*time.Millisecond)
	var work sync.WaitGroup
	for i := range 20 {
		name := fmt.Sprint("wk09-", i)
		work.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			held, err := l.TryLock(ctx, name, redlatch.Options{TTL: long})
			if err == nil { // the process stalled until the response arrived
				mustUnlock(t, held)
			} else if errors.Is(err, redlatch.ErrHeld) {
				t.Errorf("without a response: %v", err)
			}
			err = redlatch.ErrUnavailable
			for began := time.Now(); errors.Is(err, redlatch.ErrUnavailable) && time.Since(began) < testTimeout; {
				_, err = l.TryLock(t.Context(), "wk09-busy", redlatch.Options{TTL: long})
			}
			mustBe(t, err, redlatch.ErrHeld)
		})
	}
	work.Wait()
	r.Delay(relay.Both, 0)
	for i := range 20 {
		free(t, direct, fmt.Sprint("wk09-", i))
		// The attempt that timed out does not block the next one.
		mustUnlock(t, mustLock(t, l, fmt.Sprint("wk09-", i), redlatch.Options{TTL: long}))
	}
	mustUnlock(t, busy)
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
	// The withdrawal of an abandoned claim is retried ten times per second.
	if n, took := scriptCalls(p)-before, time.Since(began); float64(n) > 40*took.Seconds() {
		t.Errorf("three waiters made %d calls in %v", n, took)
	}
	p.do(t, "REPLICAOF", "NO", "ONE")
	mustUnlock(t, first)
	mustUnlock(t, mustLock(t, wait, "wk12", redlatch.Options{}))
}

func TestWK14LiveWaitersKeepTheirPlaces(t *testing.T) {
	withTimelyRenewals(t, func(t *testing.T, p backend) {
		s := newCountingStore(p.store(t))
		a := locker(t, s, retryConfig("a"))
		const ttl = renewedTTL
		first := mustLock(t, a, "wk14", redlatch.Options{TTL: ttl})
		var mu sync.Mutex
		var order []int
		var done []<-chan error
		for i := range 5 {
			done = append(done, startWaiter(t, p.process(t, fmt.Sprint(i)), "wk14", i+1, redlatch.Options{TTL: ttl}, func() {
				mu.Lock()
				defer mu.Unlock()
				order = append(order, i)
			}))
		}
		s.renewed(t, first, 5) // longer than the TTL of an unrenewed waiter
		mustUnlock(t, first)
		for i, d := range done {
			awaitDone(t, testTimeout, fmt.Sprint("waiter ", i), d)
		}
		if fmt.Sprint(order) != "[0 1 2 3 4]" {
			t.Errorf("granted in the order %v", order)
		}
	})
}

func TestWK15WaiterFollowsAnExpiredLease(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		first := mustLock(t, a, "wk15", redlatch.Options{TTL: time.Second, NoRenew: true})
		second := mustLock(t, b, "wk15", redlatch.Options{TTL: long})
		if first.Valid() {
			t.Error("two concurrent holders")
		}
		mustUnlock(t, second)
		free(t, b, "wk15")
		if p.server == nil {
			return
		}
		for _, key := range p.do(t, "KEYS", "*wk15*").([]any) {
			if kind := p.do(t, "TYPE", key.(string)); kind == "zset" {
				t.Errorf("the queue %q of an idle lock still exists", key)
			}
		}
		if bad := p.persistentKeys(t); len(bad) > 0 {
			t.Errorf("keys without an expiry: %q", bad)
		}
	})
}

func TestWK17WaitersFinishAfterTheirQueueWasDeleted(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"FLUSHALL", "SCRIPT FLUSH and FLUSHALL", "the queue alone"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			p := onRedis(t)
			first := mustLock(t, p.process(t, "holder"), "wk17", redlatch.Options{TTL: 3 * time.Second})
			var done []<-chan error
			lockers := []*redlatch.Locker{p.unsharedProcess(t, "a"), p.unsharedProcess(t, "b")}
			for i := range 6 {
				done = append(done, startWaiter(t, lockers[i%2], "wk17", i+1, redlatch.Options{TTL: 3 * time.Second}, nil))
			}
			switch how {
			case "the queue alone":
				for _, key := range p.do(t, "KEYS", "*wk17*").([]any) {
					if key != "lock:wk17" {
						p.do(t, "DEL", key.(string))
					}
				}
			case "FLUSHALL":
				p.do(t, "FLUSHALL")
			default:
				p.do(t, "SCRIPT", "FLUSH")
				p.do(t, "FLUSHALL")
			}
			_ = first.Unlock() // the hold may have been deleted too
			for i, d := range done {
				awaitDone(t, testTimeout, fmt.Sprint("waiter ", i), d)
			}
		})
	}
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
