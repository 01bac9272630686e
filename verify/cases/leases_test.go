//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/client"
)

func TestTTL01StoredLeaseMatchesTTL(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for _, ttl := range []time.Duration{renewedTTL, renewedTTL + 200*time.Millisecond, renewedTTL + 999*time.Millisecond} {
			for range 2 {
				before := storeTime(t, l)
				held := mustLock(t, l, "ttl01", redlatch.Options{TTL: ttl, NoRenew: true})
				checkLease(t, l, "ttl01", before, ttl)
				mustUnlock(t, held)
			}
		}
	})
}

// checkLease checks that the lock has a lease of ttl that began after before. It uses the store's
// clock, rounded to milliseconds, so call latency does not matter. It retries because a server that
// stalls after reading its clock reports too early an expiry.
func checkLease(t *testing.T, l *redlatch.Locker, name string, before time.Time, ttl time.Duration) {
	t.Helper()
	servertest.Eventually(t, testTimeout, fmt.Sprintf("a lease of %v that began after %v", ttl, before), func() bool {
		q, err := l.Inspect(t.Context(), name)
		if err != nil || len(q.Holders()) != 1 {
			t.Fatalf("inspect: %+v, %v", q, err)
		}
		given := q.Holders()[0].Expires
		if given.After(q.Now.Add(ttl + 2*time.Millisecond)) {
			t.Errorf("a lease of %v requested before %v expires at %v", ttl, q.Now, given)
		}
		return !given.Before(before.Add(ttl - 2*time.Millisecond))
	})
}

func storeTime(t *testing.T, l *redlatch.Locker) time.Time {
	t.Helper()
	q, err := l.Inspect(t.Context(), "nobody")
	if err != nil {
		t.Fatal(err)
	}
	return q.Now
}

func TestTTL01NextGrantFollowsExpiry(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		for _, ttl := range []time.Duration{500 * time.Millisecond, 501 * time.Millisecond} {
			sent := time.Now()
			first := mustLock(t, a, "ttl01", redlatch.Options{TTL: ttl, NoRenew: true})
			second := mustLock(t, b, "ttl01", redlatch.Options{})
			// Redis rounds the start of the lease down to a millisecond.
			if after := time.Since(sent); after < ttl-time.Millisecond {
				t.Errorf("a lease of %v expired after %v", ttl, after)
			}
			if first.Valid() {
				t.Error("two concurrent holders")
			}
			_ = first.Unlock()
			mustUnlock(t, second)
		}
	})
}

func TestTTL02TooShortLeaseIsRejectedBeforeAnythingIsSent(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	m := watch(t, p.server)
	held := mustLock(t, l, "held", redlatch.Options{TTL: long})
	before := len(m.seen(`"EVAL`, "lock:held"))
	if before == 0 {
		t.Error("the monitor recorded no calls")
	}
	for _, ttl := range []time.Duration{500 * time.Microsecond, 999 * time.Microsecond, 1, -time.Millisecond, -1, 9 * time.Millisecond} {
		_, err := l.Lock(t.Context(), "ttl02", redlatch.Options{TTL: ttl})
		mustBe(t, err, redlatch.ErrInvalid)
		_, err = l.TryLock(t.Context(), "ttl02", redlatch.Options{TTL: ttl})
		mustBe(t, err, redlatch.ErrInvalid)
		mustBe(t, client.Renew(t.Context(), held, ttl), redlatch.ErrInvalid)
		_, err = l.Resume(t.Context(), "held", held.Token(), redlatch.Options{TTL: ttl})
		mustBe(t, err, redlatch.ErrInvalid)
	}
	if after := append(m.seen(`"EVAL`, "lock:held"), m.seen("ttl02")...); len(after) != before {
		t.Errorf("sent: %q", after)
	}
	if v := p.value(t, "held"); v != held.Token() {
		t.Errorf("the held lock's key has %q", v)
	}
}

func TestTTL05NoTTLMeansTheDefault(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for _, tt := range []struct{ asked, given time.Duration }{
			{0, redlatch.DefaultTTL},
			{20 * time.Minute, 20 * time.Minute},
			{redlatch.MaxTTL, redlatch.MaxTTL},
		} {
			before := storeTime(t, l)
			sent := time.Now()
			held := mustLock(t, l, "ttl05", redlatch.Options{TTL: tt.asked})
			checkLease(t, l, "ttl05", before, tt.given)
			// The holder counts from the send time and subtracts the drift allowance.
			if until := held.Until(); until.After(time.Now().Add(tt.given)) || until.Before(sent.Add(tt.given-2*lease.Drift(tt.given))) {
				t.Errorf("a lease of %v is trusted until %v", tt.given, until)
			}
			mustUnlock(t, held)
		}
		_, err := l.TryLock(t.Context(), "ttl05", redlatch.Options{TTL: redlatch.MaxTTL + 1}) // there are no unlimited leases
		mustBe(t, err, redlatch.ErrInvalid)
	})
}

func TestTTL07ExpiredHoldIsNeverReturned(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	l := processAt(t, r.Addr(), "a")
	mustUnlock(t, mustLock(t, l, "warm", redlatch.Options{}))
	extended := mustLock(t, l, "extended", redlatch.Options{TTL: 500 * time.Millisecond, NoRenew: true})

	r.Delay(relay.Replies, 600*time.Millisecond)
	var calls sync.WaitGroup
	calls.Go(func() {
		if err := extended.Renew(t.Context(), 0); err == nil || extended.Valid() {
			t.Errorf("renewed by a response that arrived after expiry: %v, valid: %v", err, extended.Valid())
		}
	})
	for name, get := range map[string]func(context.Context, string, redlatch.Options) (*redlatch.Held, error){
		"ttl07-lock": l.Lock, "ttl07-try": l.TryLock,
	} {
		calls.Go(func() {
			held, err := get(t.Context(), name, redlatch.Options{TTL: 500 * time.Millisecond, MaxWait: 5 * time.Second}) // every response arrives too late
			mustBe(t, err, redlatch.ErrUnavailable)
			if held != nil {
				t.Errorf("got a hold (valid: %v), want none", held.Valid())
			}
			free(t, l, name)
		})
	}
	calls.Wait()
}

func TestTTL08HeldDeniedInvalidAndUnavailableAreFourErrors(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "right"})
	with := func(password string) *redlatch.Locker {
		return locker(t, redisAt(t, &redis.Options{Addr: server.Addr(), Password: password}), redlatch.Config{})
	}
	right := with("right")
	held := mustLock(t, right, "ttl08", redlatch.Options{TTL: long})
	try := func(l *redlatch.Locker, o redlatch.Options, want error) {
		t.Helper()
		_, err := l.TryLock(t.Context(), "ttl08", o)
		mustBe(t, err, want)
		o.MaxWait = testTimeout
		if !errors.Is(want, redlatch.ErrHeld) { // it would wait
			_, err = l.Lock(t.Context(), "ttl08", o)
			mustBe(t, err, want)
		}
	}
	try(right, redlatch.Options{}, redlatch.ErrHeld)
	try(with("wrong"), redlatch.Options{}, redlatch.ErrDenied)
	try(with(""), redlatch.Options{}, redlatch.ErrDenied)
	try(right, redlatch.Options{TTL: 1 << 62}, redlatch.ErrInvalid)
	mustUnlock(t, held)
	server.Kill()
	try(right, redlatch.Options{}, redlatch.ErrUnavailable)
}

func TestTTL09WaitMayBeLongerThanTheLease(t *testing.T) {
	withTimelyRenewals(t, func(t *testing.T, p backend) {
		s := newCountingStore(p.store(t))
		a, b := locker(t, s, retryConfig("a")), p.process(t, "b")
		const ttl = renewedTTL
		first := mustLock(t, a, "ttl09", redlatch.Options{TTL: ttl})
		got := make(chan *redlatch.Held, 1)
		began := time.Now()
		go func() {
			defer close(got)
			held, err := b.Lock(t.Context(), "ttl09", redlatch.Options{TTL: ttl, MaxWait: long})
			if err != nil {
				t.Errorf("the waiter: %v", err)
				return
			}
			got <- held
		}()
		queued(t, b, "ttl09", 1)
		s.renewed(t, first, 7)
		select {
		case held := <-got:
			t.Fatalf("two hold it: %v", held)
		default:
		}
		if waited := time.Since(began); waited < 2*ttl {
			t.Errorf("waited only %v, want at least two TTLs", waited)
		}
		mustUnlock(t, first)
		if held := <-got; held != nil {
			mustUnlock(t, held)
		}
	})
}

func TestTTL11ZeroWaitMakesOneAttempt(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		held, err := a.TryLock(t.Context(), "ttl11", redlatch.Options{TTL: long})
		if err != nil {
			t.Fatalf("a free lock: %v", err)
		}
		for _, try := range []func(context.Context, string, redlatch.Options) (*redlatch.Held, error){b.TryLock, b.Lock} {
			_, err = try(t.Context(), "ttl11", redlatch.Options{MaxAttempts: 1}) // must return without a deadline
			mustBe(t, err, redlatch.ErrHeld)
		}
		mustUnlock(t, held)

		over, cancel := context.WithCancel(t.Context())
		cancel()
		late, cancel2 := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
		defer cancel2()
		for _, ctx := range []context.Context{over, late} {
			for _, try := range []func(context.Context, string, redlatch.Options) (*redlatch.Held, error){b.TryLock, b.Lock} {
				if held, err := try(ctx, "ttl11", redlatch.Options{}); !errors.Is(err, ctx.Err()) || held != nil {
					t.Errorf("with an ended context: %v, %v", held, err)
				}
			}
		}
		// MaxWait is shorter than any call, so Lock either succeeds or leaves nothing behind. The
		// previous, abandoned claim may still hold the lock briefly.
		for range 5 {
			held, err := b.Lock(t.Context(), "ttl11", redlatch.Options{TTL: long, MaxWait: 1})
			switch {
			case err == nil:
				mustUnlock(t, held)
			case !errors.Is(err, redlatch.ErrHeld):
				mustBe(t, err, redlatch.ErrUnavailable)
			}
		}
		free(t, a, "ttl11")
		if p.server != nil {
			if n := p.do(t, "EXISTS", "lock:ttl11"); n != int64(0) {
				t.Error("the key still exists")
			}
		}
	})
}

func TestTTL11EndedContextSendsNothing(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	m := watch(t, p.server)
	mustUnlock(t, mustLock(t, l, "warm", redlatch.Options{}))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, try := range []func(context.Context, string, redlatch.Options) (*redlatch.Held, error){l.TryLock, l.Lock} {
		if _, err := try(ctx, "ttl11", redlatch.Options{}); !errors.Is(err, context.Canceled) {
			t.Errorf("with a canceled context: %v", err)
		}
	}
	if sent := m.seen("ttl11"); len(sent) > 0 {
		t.Errorf("sent: %q", sent)
	}
	if len(m.seen("warm")) == 0 {
		t.Error("the monitor recorded no calls")
	}
}

// churn acquires and releases locks until the process is killed.
func churn(locks *redlatch.Locker, p childTask) error {
	fmt.Println("began")
	var work sync.WaitGroup
	for i := range 6 {
		work.Go(func() {
			for {
				name := fmt.Sprint(p.Name, i%2)
				o := redlatch.Options{TTL: p.TTL, MaxWait: time.Duration(1+rand.N(20)) * time.Millisecond}
				if i%3 == 0 {
					o.HoldAtLeast = time.Millisecond
				}
				if held, err := locks.Lock(context.Background(), name, o); err == nil {
					_ = held.Unlock()
				}
			}
		})
	}
	work.Wait()
	return nil
}

func TestTTL12EveryKeyExpires(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	began := int64(0)
	for round := range 3 * rounds {
		c := start(t, childTask{Do: "churn", Redis: r.Addr(), Name: "ttl12-", TTL: long})
		c.expect("began")
		// Every child is killed, and half of them also lose their connections during a call.
		for range 1 + rand.N(4) {
			servertest.Eventually(t, testTimeout, "more calls", func() bool { return calledSince(r, &began, 20+rand.Int64N(40)) })
			if bad := p.persistentKeys(t); len(bad) > 0 {
				t.Fatalf("round %d: without an expiry: %q", round, bad)
			}
			if round%2 == 0 {
				r.Cut()
			}
		}
		_ = c.cmd.Process.Kill()
		r.Cut()
		if bad := p.persistentKeys(t); len(bad) > 0 {
			t.Fatalf("round %d: without an expiry after a kill: %q", round, bad)
		}
	}
	if n := p.do(t, "DBSIZE"); n == int64(0) {
		t.Error("the children created no keys")
	}
}

// calledSince reports whether n calls have passed the relay since it last returned true.
func calledSince(r *relay.Relay, last *int64, n int64) bool {
	now := int64(r.Requests()["EVALSHA"])
	if now-*last < n {
		return false
	}
	*last = now
	return true
}

func TestTTL14OneRunPerPeriod(t *testing.T) {
	withTimelyRenewals(t, func(t *testing.T, p backend) {
		const period = 3 * time.Second
		o := redlatch.Options{HoldAtLeast: period, MaxHold: period}
		_, err := p.process(t, "x").Lock(t.Context(), "ttl14", redlatch.Options{HoldAtLeast: 10 * time.Minute, MaxHold: 5 * time.Minute})
		mustBe(t, err, redlatch.ErrInvalid)

		type run struct{ sent, got time.Time }
		var mu sync.Mutex
		var runs []run
		var crons sync.WaitGroup
		for i := range 2 {
			l := p.process(t, fmt.Sprint("cron", i))
			crons.Go(func() {
				tick := time.NewTicker(period)
				defer tick.Stop()
				for range 8 {
					<-tick.C
					sent := time.Now()
					held, err := l.TryLock(t.Context(), "ttl14", o)
					if errors.Is(err, redlatch.ErrHeld) || errors.Is(err, redlatch.ErrSealed) {
						continue
					}
					if err != nil {
						t.Errorf("try: %v", err)
						return
					}
					mu.Lock()
					runs = append(runs, run{sent, time.Now()})
					mu.Unlock()
					mustUnlock(t, held)
				}
			})
		}
		crons.Wait()
		if len(runs) < 3 {
			t.Errorf("%d runs in 8 periods", len(runs))
		}
		for i := 1; i < len(runs); i++ {
			// The seal counts from the request, which precedes the grant.
			if apart := runs[i].got.Sub(runs[i-1].sent); apart < period-time.Millisecond {
				t.Errorf("two runs within %v", apart)
			}
		}
	})
}

func TestTTL15HoldAtLeastMakesOneRunPerTick(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		for _, tt := range []struct {
			name string
			o    redlatch.Options
			runs int
		}{
			{"plain", redlatch.Options{}, 3},
			{"at-least", redlatch.Options{HoldAtLeast: long}, 1},
		} {
			runs := 0
			for i := range 3 { // three machines whose timers fire at slightly different times
				held, err := p.process(t, fmt.Sprint(i)).TryLock(t.Context(), tt.name, tt.o)
				if err != nil {
					mustBe(t, err, redlatch.ErrSealed)
					continue
				}
				runs++
				mustUnlock(t, held)
			}
			if runs != tt.runs {
				t.Errorf("%s: %d runs in one tick, want %d", tt.name, runs, tt.runs)
			}
		}
	})
}
