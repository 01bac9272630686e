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

func TestWaiterThatJoinsAgainGivesUpOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := hungRenewals{memstore.New(), make(chan struct{})}
		mustLock(t, locker(t, store.Store, redlatch.Config{}), "x", redlatch.Options{})
		l := locker(t, store, redlatch.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() {
			_, err := l.Lock(ctx, "x", redlatch.Options{Shared: true}) // a writer would get its old ticket back
			result <- err
		}()
		<-store.began
		waiter := must(store.Inspect(ctx, "x")).Claims[1]
		must(store.Leave(ctx, "x", waiter.ID, 0, lease.Seal{})) // as if it had expired
		synctest.Wait()

		canceled := time.Now()
		cancel()
		mustBe(t, <-result, context.Canceled)
		if late := time.Since(canceled); late > withdrawalTime {
			t.Errorf("Lock returned %v late", late)
		}
	})
}

// The command exits soon after its wait, and would leave a claim that is later granted.
func TestWithdrawalDoesNotWaitForTheWaitersRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := hungRenewals{memstore.New(), make(chan struct{})}
		mustLock(t, locker(t, store.Store, redlatch.Config{}), "x", redlatch.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		waiter := startLock(ctx, locker(t, store, redlatch.Config{}), redlatch.Options{})
		<-store.began
		cancel()
		mustBe(t, (<-waiter).err, context.Canceled)
		if claims := must(store.Inspect(t.Context(), "x")).Claims; len(claims) != 1 {
			t.Errorf("the lock has %d claims, want only its holder", len(claims))
		}
	})
}
