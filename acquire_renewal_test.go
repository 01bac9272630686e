package redlatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// hungRenewals is a store whose renewals time out while its other calls work. As on PostgreSQL, a
// grant has only the rest of the waiter's lease.
type hungRenewals struct {
	driver.Store

	began chan struct{} // receives a value when a renewal begins
}

func (s hungRenewals) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	select {
	case s.began <- struct{}{}:
	default:
	}
	return (&faultyStore{hung: true}).Renew(ctx, refs)
}

func (s hungRenewals) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	st, err := s.Store.Wait(ctx, name, id, rev)
	st.Lease /= 10
	return st, err
}

// The lease of a grant can end before the renewal times out.
func TestGrantDoesNotWaitForTheWaitersRenewal(t *testing.T) {
	for name, sharesClaim := range map[string]bool{"own claim": false, "shared claim": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := hungRenewals{memstore.New(), make(chan struct{})}
				first := mustLock(t, locker(t, store.Store, redlatch.Config{}), "x", redlatch.Options{})
				l := locker(t, store, redlatch.Config{})
				if sharesClaim {
					go func() { _, _ = l.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Second}) }()
					synctest.Wait()
				}
				released := make(chan time.Time, 1)
				go func() {
					<-store.began
					released <- time.Now()
					_ = first.Unlock()
				}()
				held := mustLock(t, l, "x", redlatch.Options{})
				if delay := time.Since(<-released); delay > 0 || !held.Valid() {
					t.Fatalf("Lock returned %v after the release, and Valid() = %t", delay, held.Valid())
				}
				mustUnlock(t, held)
			})
		})
	}
}

// The waiter's claim expires during its last renewal, and joins again.
func TestExpiredWaiterGivesUpOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = shortTTL + ms
		store := hungRenewals{Store: memstore.New()}
		mustLock(t, locker(t, store.Store, redlatch.Config{}), "x", redlatch.Options{})
		ctx, cancel := context.WithCancel(t.Context()) // a deadline would cause a poll, which extends the claim
		time.AfterFunc(wait, cancel)
		start := time.Now()
		_, err := locker(t, store, redlatch.Config{}).Lock(ctx, "x", redlatch.Options{TTL: shortTTL})
		mustBe(t, err, context.Canceled)
		if late := time.Since(start) - wait; late > withdrawalTime {
			t.Errorf("Lock returned %v late", late)
		}
	})
}
