package degrade_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// slowPrimary applies a join, but does not respond before its caller gives up. It rejects withdrawals
// as a busy store does until busyUntil.
type slowPrimary struct {
	shared
	busyUntil time.Time
}

func (p slowPrimary) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if _, err := p.shared.Join(ctx, name, c); err != nil {
		return lease.Standing{}, err
	}
	<-ctx.Done()
	return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
}

func (p slowPrimary) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if slept := elapsed.Pause(ctx, 50*time.Millisecond); !slept {
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
	if time.Now().Before(p.busyUntil) {
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: context.DeadlineExceeded, Crowded: true}
	}
	return p.shared.Leave(ctx, name, id, ticket, seal)
}

// A command exits when its wait ends, so it cannot withdraw its claim in the background.
func TestWaitThatEndsDuringAJoinLeavesTheLockFreeAfterClose(t *testing.T) {
	const wait = time.Second
	for title, busyFor := range map[string]time.Duration{"slow": 0, "busy": wait + wait/2} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary := memstore.New()
				defer primary.Close()
				s, err := degrade.New(slowPrimary{shared{primary}, time.Now().Add(busyFor)}, memstore.New(), degrade.Options{})
				if err != nil {
					t.Fatal(err)
				}
				locks, err := redlatch.New(s, redlatch.Config{})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := locks.Lock(t.Context(), "job", redlatch.Options{MaxWait: wait}); err == nil {
					t.Error("the lock was acquired without a response")
				}
				_ = locks.Close(t.Context())
				_ = s.Close()
				if q, err := primary.Inspect(t.Context(), "job"); err != nil || q.Used() {
					t.Errorf("the primary has %d claims, %v", len(q.Claims), err)
				}
			})
		})
	}
}
