package degrade_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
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

// slowPrimary applies a join, but does not respond before its caller gives up.
type slowPrimary struct {
	shared
	leaveTime time.Duration
}

func (p slowPrimary) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if _, err := p.shared.Join(ctx, name, c); err != nil {
		return lease.Standing{}, err
	}
	<-ctx.Done()
	return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
}

func (p slowPrimary) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if slept := elapsed.Pause(ctx, p.leaveTime); !slept {
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
	return p.shared.Leave(ctx, name, id, ticket, seal)
}

// newSlowLocker returns a Locker on a slowPrimary, and a function that closes it as a command does.
func newSlowLocker(t *testing.T, primary driver.Store, leaveTime time.Duration) (locks *redlatch.Locker, exit func()) {
	t.Helper()
	s, err := degrade.New(slowPrimary{shared{primary}, leaveTime}, memstore.New(), degrade.Options{})
	if err != nil {
		t.Fatal(err)
	}
	locks, err = redlatch.New(s, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return locks, func() {
		start := time.Now()
		err := errors.Join(locks.Close(t.Context()), s.Close())
		if took := time.Since(start); err != nil || took > min(leaveTime, time.Second) {
			t.Errorf("closing took %v, and returned %v", took, err)
		}
	}
}

func TestWaitThatEndsDuringAJoinLeavesTheLockFreeAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		locks, exit := newSlowLocker(t, primary, 300*time.Millisecond)
		if _, err := locks.Lock(t.Context(), "job", redlatch.Options{MaxWait: time.Second}); err == nil {
			t.Error("the lock was acquired without a response")
		}
		exit()
		if q, err := primary.Inspect(t.Context(), "job"); err != nil || q.Used() {
			t.Errorf("the primary has %d claims, %v", len(q.Claims), err)
		}
	})
}

func TestWithdrawalsFromAHungPrimaryKeepNoLocalLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, exit := newSlowLocker(t, memstore.New(), time.Hour)
		defer exit()
		var callers sync.WaitGroup
		for name := range 16 {
			callers.Go(func() {
				for range 5 {
					_, err := locks.Lock(t.Context(), fmt.Sprint(name), redlatch.Options{MaxWait: 100 * time.Millisecond})
					if !errors.Is(err, redlatch.ErrUnavailable) {
						t.Errorf("Lock = %v, want an unavailable store", err)
					}
				}
			})
		}
		callers.Wait()
	})
}
