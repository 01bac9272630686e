//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

func TestCX01ReleaseDoesNotNeedTheCallersContext(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		ctx, cancel := context.WithCancel(t.Context())
		held, err := l.Lock(ctx, "cx01", redlatch.Options{TTL: long})
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		if !held.Valid() {
			t.Errorf("canceling the caller's context ended the hold: %v", context.Cause(held.Context()))
		}
		mustUnlock(t, held)
		free(t, l, "cx01")

		ctx, cancel = context.WithCancel(t.Context())
		defer cancel()
		err = l.Do(ctx, "cx01", redlatch.Options{TTL: long}, func(ctx context.Context, _ *redlatch.Held) error {
			cancel()
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, context.Canceled) || errors.Is(err, redlatch.ErrLost) {
			t.Errorf("Do with a canceled context: %v", err)
		}
		free(t, l, "cx01")
	})
}

func TestCX02UnacknowledgedReleaseIsRetried(t *testing.T) {
	t.Parallel()
	for name, set := range map[string]func(*relay.Relay, relay.Match) *relay.Trap{
		"the reply is lost": (*relay.Relay).DropReply, "the connection is closed": (*relay.Relay).CutReply,
		"the request is late": (*relay.Relay).Hold,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := onRedis(t)
			r := relay.Start(t, p.server.Addr())
			l, b := processAt(t, r.Addr(), "a"), p.process(t, "b")
			held := mustLock(t, l, "cx02", redlatch.Options{TTL: long})
			release := set(r, calls("cx02"))
			unlocked := make(chan error, 1)
			go func() { unlocked <- unlock(held) }()
			caught(t, release)
			awaitDone(t, testTimeout, "the release", unlocked) // the retry recognizes its own release
			next := mustLock(t, b, "cx02", redlatch.Options{TTL: long, NoRenew: true})
			mustBe(t, held.Unlock(), redlatch.ErrNotHeld)

			m := watch(t, p.server)
			release.Release()
			if name == "the request is late" {
				servertest.Eventually(t, testTimeout, "the late release", func() bool { return len(m.seen(`"EVAL`, claimID(held))) > 0 })
			}
			if v := p.value(t, "cx02"); v != next.Token() {
				t.Errorf("the next holder's key has %q", v)
			}
			mustUnlock(t, next)
		})
	}
}

func TestCX03FailedReleaseCanBeRepeated(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := plainLocker(t, p.store(t), retryConfig("a"))
	held := mustLock(t, l, "cx03", redlatch.Options{TTL: long})
	replayed := mustLock(t, l, "cx03-replayed", redlatch.Options{TTL: long})
	p.server.Stop()
	var releases sync.WaitGroup
	for _, h := range []*redlatch.Held{held, replayed} {
		releases.Go(func() { mustBe(t, h.Unlock(), redlatch.ErrUnavailable) })
	}
	releases.Wait()
	if held.Valid() {
		t.Error("valid after a release that may have been applied")
	}
	p.server.Continue()
	// After Unlock, no renewal may extend the lock, even if the release failed.
	mustBe(t, client.Renew(t.Context(), held, 0), redlatch.ErrNotHeld)
	mustUnlock(t, held)
	mustBe(t, held.Unlock(), redlatch.ErrNotHeld)
	// The release is also retried in the background, which does not count as a loss.
	free(t, l, "cx03-replayed")
	mustUnlock(t, replayed)
	if n := p.do(t, "EXISTS", "lock:cx03", "lock:cx03-replayed"); n != int64(0) {
		t.Errorf("%d keys are left", n)
	}
}

func TestCX04FailedAcquireDoesNotBlockTheNext(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	l := locker(t, redisAt(t, &redis.Options{Addr: r.Addr()}), retryConfig("a")) // a call stays in flight until it is canceled
	b := p.process(t, "b")
	mustUnlock(t, mustLock(t, l, "warm", redlatch.Options{}))
	for try, get := range map[string]func(context.Context, string, redlatch.Options) (*redlatch.Held, error){"lock": l.Lock, "try": l.TryLock} {
		// The join is applied, its reply is lost, and the client library resends it.
		name := "cx04-cut-" + try
		join := r.CutReply(calls(name))
		held, err := get(t.Context(), name, redlatch.Options{TTL: long})
		if err != nil {
			t.Fatalf("%s: %v", try, err)
		}
		caught(t, join)
		if v := p.value(t, name); v != held.Token() {
			t.Errorf("the key has %q, the holder %q", v, held.Token())
		}
		mustUnlock(t, held)

		// The join is applied without a response, or arrives after the caller has given up.
		for how, set := range map[string]func(*relay.Relay, relay.Match) *relay.Trap{"lost": (*relay.Relay).DropReply, "late": (*relay.Relay).Hold} {
			name := "cx04-" + how + "-" + try
			join, m := set(r, calls(name)), watch(t, p.server)
			arrived := func(n int) {
				t.Helper()
				servertest.Eventually(t, testTimeout, fmt.Sprint("call ", n, " about ", name), func() bool {
					return len(m.seen(`"EVAL`, `"lock:`+name+`"`)) >= n
				})
			}
			ctx, cancel := context.WithCancel(t.Context())
			got := make(chan error, 1)
			go func() {
				_, err := get(ctx, name, redlatch.Options{TTL: long})
				got <- err
			}()
			caught(t, join)
			cancel()
			if err := <-got; !errors.Is(err, context.Canceled) || errors.Is(err, redlatch.ErrHeld) {
				t.Errorf("%s: %v", name, err)
			}
			if how == "late" {
				arrived(1) // the leave, which overtook the join
				join.Release()
				arrived(2)
			} else {
				free(t, b, name)
			}
			if v := p.value(t, name); v != "" {
				t.Errorf("%s: an acquire that failed left %q", name, v)
			}
			held, err := l.TryLock(t.Context(), name, redlatch.Options{TTL: long})
			if err != nil {
				t.Fatalf("the next try: %v", err)
			}
			mustUnlock(t, held)
		}
	}
}

func TestCX06HangingRenewalDoesNotKeepTheLock(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	r := relay.Start(t, p.server.Addr())
	l, b := processAt(t, r.Addr(), "a"), p.process(t, "b")
	ctx, cancel := context.WithCancel(t.Context())
	var token string
	var renewal *relay.Trap
	err := l.Do(ctx, "cx06", redlatch.Options{TTL: long}, func(_ context.Context, held *redlatch.Held) error {
		token = held.Token()
		renewal = r.Hold(calls("cx06"))
		go func() { _ = held.Renew(t.Context(), 0) }()
		caught(t, renewal)
		cancel()
		return nil
	})
	if err != nil && !errors.Is(err, redlatch.ErrNotReleased) {
		t.Errorf("released while a renewal hung: %v", err)
	}
	free(t, b, "cx06")
	next := mustLock(t, b, "cx06", redlatch.Options{TTL: long, NoRenew: true})
	m, expires := watch(t, p.server), p.expires(t, "cx06")
	renewal.Release()
	servertest.Eventually(t, testTimeout, "the late renewal", func() bool {
		id, _, _ := strings.Cut(token, ".")
		return len(m.seen(`"EVAL`, id)) > 0
	})
	if v, end := p.value(t, "cx06"), p.expires(t, "cx06"); v != next.Token() || end != expires {
		t.Errorf("the late renewal has changed the next holder's key: %q until %d, was until %d", v, end, expires)
	}
	mustUnlock(t, next)
}

func TestCX07DoReturnsBothErrors(t *testing.T) {
	t.Parallel()
	own := errors.New("callback failed")
	p := onRedis(t)
	l := p.process(t, "a")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var bodies, both sync.WaitGroup
	bodies.Add(3)
	down := make(chan struct{})
	for name, body := range map[string]func(ctx context.Context) error{
		"cx07-own":  func(context.Context) error { return own },
		"cx07-nil":  func(context.Context) error { return nil },
		"cx07-ends": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		both.Go(func() {
			err := l.Do(ctx, name, redlatch.Options{TTL: long}, func(ctx context.Context, _ *redlatch.Held) error {
				bodies.Done()
				<-down
				return body(ctx)
			})
			if !errors.Is(err, redlatch.ErrNotReleased) || errors.Is(err, redlatch.ErrLost) {
				t.Errorf("%s: the release failed and Do returned %v", name, err)
			}
			switch {
			case name == "cx07-own" && (!errors.Is(err, own) || !strings.HasPrefix(err.Error(), own.Error())):
				t.Errorf("%s: %v does not begin with the callback's error", name, err)
			case name == "cx07-ends" && !errors.Is(err, context.Canceled):
				t.Errorf("%s: %v does not wrap context.Canceled", name, err)
			case name == "cx07-nil" && (errors.Is(err, own) || errors.Is(err, context.Canceled)):
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	bodies.Wait()
	p.server.Kill()
	cancel()
	close(down)
	both.Wait()
}

func TestCX09ErrorNamesTheHolder(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	c := start(t, childTask{Do: "hold", Redis: p.server.Addr(), Name: "cx09", TTL: 3 * time.Hour, NoRenew: true})
	c.expect("held")
	c.signal(syscall.SIGKILL)
	l := p.process(t, "b")
	for range 2 {
		err := l.Do(t.Context(), "cx09", redlatch.Options{MaxAttempts: 1}, func(context.Context, *redlatch.Held) error {
			t.Error("two concurrent holders")
			return nil
		})
		mustBe(t, err, redlatch.ErrHeld)
		by, ok := errors.AsType[*redlatch.HeldError](err)
		if !ok || by.Holder == nil || by.Holder.Owner.Name != "child" || by.Holder.Owner.PID != c.cmd.Process.Pid {
			t.Fatalf("the error does not name the holder: %v", err)
		}
		if by.Left < 2*time.Hour || by.Left > 3*time.Hour {
			t.Errorf("the dead holder's lease has %v left", by.Left)
		}
		if text := err.Error(); !strings.Contains(text, "child") || !strings.Contains(text, "2h5") {
			t.Errorf("the message lacks the holder or the remaining time: %s", text)
		}
	}
}

func TestCX10CancelDuringTheGrantLeavesNoClaim(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		var work sync.WaitGroup
		for lane := range 4 {
			work.Go(func() {
				name := fmt.Sprint("cx10-", lane)
				for range 4 * rounds {
					first := mustLock(t, a, name, redlatch.Options{TTL: long})
					ctx, cancel := context.WithCancel(t.Context())
					got := make(chan *redlatch.Held, 1)
					go func() {
						held, _ := b.Lock(ctx, name, redlatch.Options{TTL: long})
						got <- held
					}()
					queued(t, a, name, 1)
					var both sync.WaitGroup
					both.Go(func() { time.Sleep(rand.N(time.Millisecond)); cancel() }) // varies the moment of cancellation
					mustUnlock(t, first)
					both.Wait()
					held := <-got
					if held == nil {
						free(t, a, name)
						continue
					}
					key := held.Token()
					if p.server != nil {
						key = p.value(t, name)
					}
					valid := held.Valid() // must be checked after reading the key
					switch cause := context.Cause(held.Context()); {
					case !valid && !client.Outslept(cause):
						t.Errorf("Lock returned a hold that has ended: %v", cause)
					case valid && key != held.Token():
						t.Errorf("the key has %q, the holder %q", key, held.Token())
					}
					mustUnlock(t, held)
				}
			})
		}
		work.Wait()
	})
}
