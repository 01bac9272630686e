//go:build unix

package cases

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/verify/client"
)

// A term is one period of leadership.
type term struct {
	held  *redlatch.Held
	ended <-chan struct{}
}

// campaign runs for leader until the test ends, and returns its terms as they begin.
func campaign(t *testing.T, l *redlatch.Locker, name string, ttl time.Duration) <-chan term {
	t.Helper()
	terms := make(chan term, 100)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := elect.Run(ctx, l, name, elect.Options{Lock: redlatch.Options{TTL: ttl, Confirm: true}}, func(ctx context.Context, held *redlatch.Held) error {
			terms <- term{held, ctx.Done()}
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the campaign ends with %v", err)
		}
	})
	t.Cleanup(func() {
		stop()
		running.Wait()
	})
	return terms
}

func within[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("still waiting after %v for: %s", testTimeout, what)
	}
	var none T
	return none
}

func TestLE02LeaderStepsDownWhenItsServerHangs(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	terms := campaign(t, plainLocker(t, p.store(t), retryConfig("a")), "le02", 3*time.Second)
	first := within(t, terms, "a leader")
	p.server.Stop()
	within(t, first.ended, "the leader to step down") // the server accepts requests but does not respond
	if cause := context.Cause(first.held.Context()); !errors.Is(cause, redlatch.ErrLost) {
		t.Errorf("it stepped down for %v", cause)
	}
	p.server.Continue()
	if next := within(t, terms, "the next term"); next.held.Fence() <= first.held.Fence() {
		t.Errorf("fence %d after %d", next.held.Fence(), first.held.Fence())
	}
}

func TestLE05LeaderWhoseKeyWasDeletedStepsDown(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	a := campaign(t, p.process(t, "a"), "le05", renewedTTL)
	first := within(t, a, "a leader")
	b := campaign(t, p.process(t, "b"), "le05", renewedTTL)
	follower := p.process(t, "follower")
	seen := make(chan elect.Leader, 100)
	ctx, stop := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		for leader, err := range elect.Observe(ctx, follower, "le05", 50*time.Millisecond) {
			if err == nil && leader.Fence != 0 {
				seen <- leader
			}
		}
	})
	defer watching.Wait()
	defer stop()
	if leader := within(t, seen, "the follower to see it"); leader.Fence != first.held.Fence() {
		t.Errorf("the follower sees %+v", leader)
	}
	p.do(t, "DEL", "lock:le05")
	within(t, first.ended, "the leader to step down")
	var next term
	select {
	case next = <-a:
	case next = <-b:
	case <-time.After(testTimeout):
		t.Fatal("no leader was elected")
	}
	if leader := within(t, seen, "the follower to see the next one"); leader.Fence != next.held.Fence() || leader.Fence <= first.held.Fence() {
		t.Errorf("the follower sees %+v, and the fences are %d and %d", leader, first.held.Fence(), next.held.Fence())
	}
}

// Three instances have the same schedule, and a job takes longer than its lease.
func TestLE07JobThatTakesLongerThanItsLeaseRunsAlone(t *testing.T) {
	withTimelyRenewals(t, func(t *testing.T, p backend) {
		s := newCountingStore(p.store(t))
		held := mustLock(t, locker(t, s, retryConfig("a")), "le07", redlatch.Options{TTL: renewedTTL})
		ctx, done := context.WithCancel(t.Context())
		defer done()
		var ticking sync.WaitGroup
		for _, name := range []string{"b", "c"} {
			l := p.process(t, name)
			ticking.Go(func() {
				for client.Pause(ctx, time.Second) == nil {
					if _, err := l.TryLock(t.Context(), "le07", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
						t.Errorf("%s: TryLock during the job returned %v", name, err)
						return
					}
				}
			})
		}
		s.renewed(t, held, 5) // one renewal per third of the TTL
		done()
		ticking.Wait()
		mustUnlock(t, held)
	})
}
