package redlatch_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

var errRevoked = &driver.Fault{Kind: driver.Denied, Err: errors.New("the permission was revoked")}

// revocable denies renewals and releases while revoked is set.
type revocable struct {
	driver.Store

	revoked atomic.Bool
}

func (s *revocable) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if s.revoked.Load() {
		return slices.Repeat([]driver.Outcome{{Err: errRevoked}}, len(refs))
	}
	return s.Store.Renew(ctx, refs)
}

func (s *revocable) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if s.revoked.Load() {
		return lease.Standing{}, errRevoked
	}
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

func TestDeniedReleaseIsReportedAndRetryable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &revocable{Store: memstore.New()}
		l := locker(t, store, redlatch.Config{})
		held := mustLock(t, l, "x", redlatch.Options{})
		store.revoked.Store(true)
		err := held.Unlock()
		mustBe(t, err, redlatch.ErrDenied)
		mustNotBe(t, err, redlatch.ErrUnavailable, redlatch.ErrLost)
		if err == nil || !strings.Contains(err.Error(), "it stays locked for up to") {
			t.Errorf("the error does not say that the lock is still held: %v", err)
		}
		store.revoked.Store(false)
		mustUnlock(t, held)
		mustBeIdle(t, l, "x")
	})
}

func TestDeniedRenewalIsRetriedUntilTrustEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &revocable{Store: memstore.New()}
		l := locker(t, store, redlatch.Config{})
		short := mustLock(t, l, "short", redlatch.Options{TTL: ttl})
		long := mustLock(t, l, "long", redlatch.Options{TTL: 2 * ttl})
		start := time.Now()
		store.revoked.Store(true)
		mustBe(t, long.Renew(t.Context(), 0), redlatch.ErrDenied)
		mustBe(t, awaitLoss(t, short).Cause, errRevoked)
		if took := time.Since(start); took != trustOf(ttl) {
			t.Errorf("the hold ended after %v, want %v", took, trustOf(ttl))
		}
		store.revoked.Store(false)
		time.Sleep(4 * ttl)
		if !long.Valid() {
			t.Errorf("a hold was lost although the permission returned in time: %v", context.Cause(long.Context()))
		}
	})
}
