package degrade_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

// outageStart is when a waiter loses the primary. The holder's latest renewal is a second old.
const outageStart = time.Minute + time.Second

// waitThroughOutage waits for a lock that another host holds with a TTL of 90 s. It returns the
// result, and how long after the start of the outage that came.
func waitThroughOutage(t *testing.T, fault int32, maxWait time.Duration) (*redlatch.Held, time.Duration, error) {
	t.Helper()
	primary := memstore.New()
	holder, waiter := newHost(t, primary), newHost(t, primary)
	if _, err := holder.process(redlatch.Observer{}).TryLock(t.Context(), "x", redlatch.Options{TTL: 90 * time.Second}); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	time.AfterFunc(outageStart, func() {
		holder.primary.state.Store(fault)
		waiter.primary.state.Store(fault)
	})
	held, err := waiter.process(redlatch.Observer{}).Lock(t.Context(), "x", redlatch.Options{MaxWait: maxWait})
	return held, time.Since(began) - outageStart, err
}

func TestWaiterFallsBackWhenItsHoldersLeaseWouldHaveExpired(t *testing.T) {
	for _, fault := range []int32{refuses, hangs} {
		synctest.Test(t, func(t *testing.T) {
			held, after, err := waitThroughOutage(t, fault, time.Hour)
			if err != nil || held.Degraded() == nil {
				t.Fatalf("Lock = %v, want a degraded hold", err)
			}
			if after < 88*time.Second || after > 91*time.Second {
				t.Errorf("fell back after %v, want about 89s", after)
			}
		})
	}
}

func TestWaitThatEndsInAnOutageReportsTheKnownHolder(t *testing.T) {
	for _, fault := range []int32{refuses, hangs} {
		synctest.Test(t, func(t *testing.T) {
			_, _, err := waitThroughOutage(t, fault, outageStart+time.Minute)
			if held, ok := errors.AsType[*redlatch.HeldError](err); !ok || held.Holder == nil {
				t.Errorf("Lock = %v, want the holder", err)
			}
		})
	}
}

func TestWaiterGetsAFullHoldAfterABriefOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		first := try(t, newHost(t, primary).process(redlatch.Observer{}), nil)
		waiter := newHost(t, primary)
		time.AfterFunc(time.Second, func() { waiter.primary.state.Store(refuses) })
		time.AfterFunc(2*time.Second, func() { waiter.primary.state.Store(up) })
		time.AfterFunc(3*time.Second, func() { _ = first.Unlock() })
		held, err := waiter.process(redlatch.Observer{}).Lock(t.Context(), "x", redlatch.Options{})
		if err != nil || held.Degraded() != nil || first.Valid() {
			t.Errorf("Lock = %v, want a full hold after the first one", err)
		}
	})
}

func TestWaiterKeepsPollingABusyPrimary(t *testing.T) {
	for _, holderIsLocal := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			primary := memstore.New()
			holder, waiter := newHost(t, primary), newHost(t, primary)
			if holderIsLocal { // the waiter first meets the busy primary when it gets the local lock
				holder.local = waiter.local
			}
			first := try(t, holder.process(redlatch.Observer{}), nil)
			time.AfterFunc(time.Second, func() { waiter.primary.state.Store(busy) })
			time.AfterFunc(2*time.Second, func() { _ = first.Unlock() })
			time.AfterFunc(3*time.Second, func() { waiter.primary.state.Store(up) })
			began := time.Now()
			held, err := waiter.process(redlatch.Observer{}).Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Minute})
			if took := time.Since(began); err != nil || held.Degraded() != nil || took > 4*time.Second {
				t.Errorf("Lock = %v after %v, want a full hold after 3s", err, took)
			}
		})
	}
}

func TestWaiterFollowsADegradedHolderWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, began := newHost(t, memstore.New()), time.Now()
		a.primary.state.Store(refuses)
		first := try(t, a.process(redlatch.Observer{}), nil)
		time.AfterFunc(time.Second, func() { _ = first.Unlock() })
		_, err := a.process(redlatch.Observer{}).Lock(t.Context(), "x", redlatch.Options{})
		if took := time.Since(began); err != nil || took != time.Second {
			t.Errorf("Lock = %v after %v, want a hold after 1s", err, took)
		}
	})
}
