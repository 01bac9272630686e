//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/client"
)

// A joinRecorder records the claim ID used for each name.
type joinRecorder struct {
	*countingStore

	mu  sync.Mutex
	ids map[string]string // name -> ID
}

func (s *joinRecorder) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	s.mu.Lock()
	s.ids[name] = c.ID
	s.mu.Unlock()
	return s.countingStore.Join(ctx, name, c)
}

func TestWD01FailedAcquireIsNotRenewed(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		s := &joinRecorder{countingStore: newCountingStore(p.store(t)), ids: make(map[string]string)}
		l := locker(t, s, retryConfig("a"))
		const ttl = 1500 * time.Millisecond
		var failed []string
		for step := range 20 * rounds {
			name := fmt.Sprint("wd01-", step)
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				time.Sleep(time.Duration(step) * 250 * time.Microsecond / rounds) // varies the moment of cancellation
				cancel()
			}()
			held, err := l.Lock(ctx, name, redlatch.Options{TTL: ttl})
			if err != nil {
				failed = append(failed, name)
			} else if err := unlock(held); err != nil && !errors.Is(err, redlatch.ErrLost) { // the lease may expire on a busy machine
				t.Errorf("unlock: %v", err)
			}
			cancel()
		}
		before := make(map[string]int)
		for _, name := range failed {
			free(t, l, name)
			before[name] = s.renewals(s.ids[name])
		}
		time.Sleep(ttl) // a renewal would be due after a third of the TTL
		for _, name := range failed {
			if n := s.renewals(s.ids[name]) - before[name]; n > 0 {
				t.Errorf("%s: %d renewals after the acquire failed", name, n)
			}
		}
	})
}

func TestWD02NoRenewalAfterTheLastRelease(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	s := newCountingStore(redisAt(t, &redis.Options{Addr: r.Addr()}))
	l := locker(t, s, retryConfig("a"))
	m := watch(t, p.server)
	const ttl = 700 * time.Millisecond
	var work sync.WaitGroup
	for range 8 {
		work.Go(func() {
			for i := range 4 * rounds {
				held := mustLock(t, l, "wd02", redlatch.Options{TTL: ttl})
				r.Delay(relay.Replies, rand.N(15*time.Millisecond))
				if i%4 == 0 {
					_ = held.Renew(t.Context(), 0)
				}
				// The lease may expire on a busy machine.
				if err := held.Unlock(); err != nil && !errors.Is(err, redlatch.ErrLost) {
					t.Errorf("unlock: %v", err)
				}
			}
		})
	}
	work.Wait()
	r.Delay(relay.Both, 0)
	pushes := len(m.seen(`"PEXPIRE" "lock:wd02"`))
	time.Sleep(2 * ttl) // a renewal would be due after a third of the TTL
	clock := mustLock(t, l, "clock", redlatch.Options{TTL: long})
	if err := client.Renew(t.Context(), clock, 0); err != nil {
		t.Error(err)
	}
	if n := len(m.seen(`"PEXPIRE" "lock:wd02"`)); n != pushes {
		t.Errorf("%d renewals after the last release", n-pushes)
	}
	if len(m.seen(`"PEXPIRE" "lock:clock"`)) == 0 {
		t.Error("the monitor recorded no renewals")
	}
	if late := s.afterLeave(); len(late) > 0 {
		t.Errorf("renewed after their release: %q", late)
	}
	mustUnlock(t, clock)
}

func TestWD03NextHoldIsRenewedAfterANetworkLoss(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	s := newCountingStore(redisAt(t, &redis.Options{Addr: r.Addr()}))
	l := locker(t, s, retryConfig("a"))
	first := mustLock(t, l, "wd03", redlatch.Options{TTL: 3 * time.Second})
	r.Freeze(relay.Both)
	if loss := awaitLoss(t, first); loss.Why != lease.Unreachable && loss.Why != lease.Expired {
		t.Errorf("lost: %v", &loss)
	}
	r.Thaw()
	second := mustLock(t, l, "wd03", redlatch.Options{TTL: renewedTTL, Confirm: true})
	mustBe(t, first.Unlock(), redlatch.ErrLost)
	s.renewed(t, second, 1)
	if v := p.value(t, "wd03"); v != second.Token() {
		t.Errorf("the key has %q, the holder %q", v, second.Token())
	}
	mustUnlock(t, second)
}

func TestWD04NextHoldIsRenewedAfterADeletedKey(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	s := newCountingStore(p.store(t))
	l := locker(t, s, retryConfig("a"))
	o := redlatch.Options{TTL: renewedTTL}
	first := mustLock(t, l, "wd04", o)
	p.do(t, "DEL", "lock:wd04")
	second := mustLock(t, l, "wd04", o)
	// The next renewal detects the loss at the latest.
	if loss := awaitLoss(t, first); loss.Why != lease.Taken && loss.Why != lease.Vanished {
		t.Errorf("lost: %v", &loss)
	}
	mustBe(t, first.Unlock(), redlatch.ErrLost)
	s.renewed(t, second, 1)
	if v := p.value(t, "wd04"); v != second.Token() {
		t.Errorf("the key has %q, the holder %q", v, second.Token())
	}
	mustUnlock(t, second)
}

func TestWD06HolderDetectsLoss(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	// A renewal detects the loss long before the lease would expire.
	o := redlatch.Options{TTL: renewedTTL}
	deleted, taken := mustLock(t, l, "wd06-deleted", o), mustLock(t, l, "wd06-taken", o)
	p.do(t, "DEL", "lock:wd06-deleted")
	p.do(t, "SET", "lock:wd06-taken", "foreign value", "PX", "60000")
	if loss := awaitLoss(t, deleted); loss.Why != lease.Vanished {
		t.Errorf("wrong loss for a deleted key: %v", &loss)
	}
	if loss := awaitLoss(t, taken); loss.Why != lease.Taken {
		t.Errorf("wrong loss for an overwritten key: %v", &loss)
	}
	mustBe(t, deleted.Unlock(), redlatch.ErrLost)
	mustBe(t, taken.Unlock(), redlatch.ErrLost)
	if v := p.value(t, "wd06-taken"); v != "foreign value" {
		t.Errorf("the foreign key has %q", v)
	}
}

func TestWD07PausedHolderDoesNotReacquire(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	c := start(t, childTask{Do: "hold", Redis: p.server.Addr(), Name: "wd07", TTL: 2 * time.Second})
	token := c.expect("held")
	c.signal(syscall.SIGSTOP)
	l := p.process(t, "b")
	mustUnlock(t, mustLock(t, l, "wd07", redlatch.Options{}))
	m := watch(t, p.server)
	c.signal(syscall.SIGCONT)
	c.expect("ended lock ")
	if result := c.expect("unlocked"); result == "<nil>" {
		t.Error("the paused holder's Unlock did not report the loss")
	}
	if v := p.value(t, "wd07"); v != "" {
		t.Errorf("the free lock's key has %q after its old holder %q came back", v, token)
	}
	if sets := m.seen(`"SET" "lock:wd07"`); len(sets) > 0 {
		t.Errorf("set again: %q", sets)
	}
}

func TestWD09LateRenewalLeavesTheNextHolderAlone(t *testing.T) {
	t.Parallel()
	p := onTimedRedis(t)
	r := relay.Start(t, p.server.Addr())
	a, b := processAt(t, r.Addr(), "a"), p.process(t, "b")
	first := mustLock(t, a, "wd09", redlatch.Options{TTL: long})
	renewal := r.Hold(calls("wd09"))
	renewed := make(chan error, 1)
	go func() { renewed <- first.Renew(t.Context(), 0) }()
	caught(t, renewal)
	p.server.ClockAhead(2 * long) // expires the lease on the server
	second := mustLock(t, b, "wd09", redlatch.Options{TTL: long, NoRenew: true})
	m := watch(t, p.server)
	expires := p.expires(t, "wd09")
	renewal.Release()
	servertest.Eventually(t, testTimeout, "the late renewal to arrive", func() bool {
		return len(m.seen(`"EVAL`, claimID(first))) > 0
	})
	if err := <-renewed; err == nil {
		t.Error("the late renewal succeeded")
	}
	if now := p.expires(t, "wd09"); now != expires || !second.Valid() {
		t.Errorf("the next holder's lease ended at %d and ends at %d", expires, now)
	}
	mustBe(t, first.Unlock(), redlatch.ErrLost)
	if pushed := m.seen(`"PEXPIRE" "lock:wd09"`); len(pushed) > 0 || p.value(t, "wd09") != second.Token() {
		t.Errorf("the key has %q; extended by %q", p.value(t, "wd09"), pushed)
	}
	mustUnlock(t, second)
}

// The renewal schedule allows for slow responses.
func TestWD10SlowResponsesLoseNoLock(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	s := newCountingStore(redisAt(t, &redis.Options{Addr: r.Addr()}))
	l := locker(t, s, retryConfig("a"))
	held := mustLock(t, l, "wd10", redlatch.Options{TTL: renewedTTL})
	for range 2 * rounds {
		r.Delay(relay.Replies, rand.N(400*time.Millisecond)) // 40 % of the renewal timeout, which may also have to cover a connect
		s.renewed(t, held, 1)
	}
	r.Delay(relay.Replies, 0)
	mustUnlock(t, held)
}

// spin keeps the only processor busy, and periodically checks that the hold is not valid while
// another client has the key.
func spin(held *redlatch.Held, p childTask) error {
	conn, err := servertest.Dial(p.Redis)
	if err != nil {
		return err
	}
	defer conn.Close()
	for began := time.Now(); time.Since(began) < p.TTL*3/2; {
		for busy := time.Now(); time.Since(busy) < 30*time.Millisecond; {
		}
		v, err := conn.Do("GET", "lock:"+p.Name)
		if err != nil {
			return err
		}
		if text, _ := v.(string); text != "" && text != held.Token() && held.Valid() {
			return fmt.Errorf("valid while the key has %q", text)
		}
	}
	fmt.Println("spun", held.Valid())
	return nil
}

func TestWD12BusyProcessorDoesNotMakeTwoHolders(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	c := start(t, childTask{Do: "spin", Redis: p.server.Addr(), Name: "wd12", TTL: time.Second}, "GOMAXPROCS=1")
	c.expect("held")
	l := p.process(t, "b")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		if held, err := l.Lock(ctx, "wd12", redlatch.Options{TTL: long}); err == nil {
			<-ctx.Done() // keep the lock so that the child can observe its loss
			mustUnlock(t, held)
		}
	}()
	valid := c.expect("spun")
	t.Logf("valid: %s", valid)
	cancel()
	<-waited
}

func TestWD13LeakedHoldLastsUntilClose(t *testing.T) {
	withTimelyRenewals(t, func(t *testing.T, p backend) {
		s := newCountingStore(p.store(t))
		var lost bool
		l := locker(t, s, redlatch.Config{Observer: redlatch.Observer{Lost: func(redlatch.Event) { lost = true }}})
		func() {
			defer func() { _ = recover() }()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			held, err := l.Lock(ctx, "wd13", redlatch.Options{TTL: renewedTTL})
			if err != nil {
				t.Error(err)
			}
			cancel() // does not end the hold
			s.renewed(t, held, 4)
			panic("leak the hold")
		}()
		var leaked []string
		for name, err := range l.Names(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			leaked = append(leaked, name)
		}
		if !slices.Contains(leaked, "wd13") {
			t.Errorf("the leaked hold is not among the names in use, %q", leaked)
		}
		if err := l.Close(t.Context()); err != nil || lost {
			t.Errorf("close: %v, lost: %v", err, lost)
		}
		free(t, p.process(t, "b"), "wd13")
	})
}

func TestWD15RenewalAfterTheReleaseReturnsErrNotHeld(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		s := newCountingStore(p.store(t))
		l := locker(t, s, retryConfig("a"))
		for range 10 * rounds {
			held := mustLock(t, l, "wd15", redlatch.Options{TTL: long})
			stop := make(chan struct{})
			var renewing sync.WaitGroup
			for range 2 {
				renewing.Go(func() {
					for {
						select {
						case <-stop:
							return
						default:
						}
						if err := client.Renew(t.Context(), held, 0); err != nil {
							mustBe(t, err, redlatch.ErrNotHeld)
							return
						}
					}
				})
			}
			mustUnlock(t, held)
			mustBe(t, client.Renew(t.Context(), held, 0), redlatch.ErrNotHeld)
			if p.server != nil && p.value(t, "wd15") != "" {
				t.Fatal("the key exists after the release")
			}
			close(stop)
			renewing.Wait()
		}
		free(t, l, "wd15")
		if late := s.afterLeave(); len(late) > 0 {
			t.Errorf("%d renewals after an acknowledged release", len(late))
		}
	})
}

func TestWD16DoCancelsCallbackAndReturnsLoss(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	for _, returned := range []error{nil, errors.New("callback failed")} {
		err := l.Do(t.Context(), "wd16", redlatch.Options{TTL: 3 * time.Second}, func(ctx context.Context, held *redlatch.Held) error {
			p.do(t, "DEL", "lock:wd16")
			select {
			case <-ctx.Done():
			case <-time.After(testTimeout):
				t.Error("the callback's context was not canceled")
			}
			if cause := context.Cause(ctx); !errors.Is(cause, redlatch.ErrLost) {
				t.Errorf("the callback's context ended with %v", cause)
			}
			return returned
		})
		if !errors.Is(err, redlatch.ErrLost) || returned != nil && !errors.Is(err, returned) {
			t.Errorf("the callback returned %v, Do returned %v", returned, err)
		}
	}
}
