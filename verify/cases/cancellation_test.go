//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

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

func TestCX10CancelDuringTheGrantLeavesNoClaim(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		var work sync.WaitGroup
		for lane := range 4 {
			work.Go(func() {
				name := fmt.Sprint("cx10-", lane)
				for range 4 {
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
