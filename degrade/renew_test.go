package degrade_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// lateRenewal is a store that calls delay before it reports the renewal of a waiter.
type lateRenewal struct {
	driver.Store

	delay func()
}

func (s lateRenewal) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := s.Store.Renew(ctx, refs)
	if len(outcomes) > 0 && outcomes[0].State == lease.Waiting {
		s.delay()
	}
	return outcomes
}

func TestDegradedHoldSurvivesTheWaitersLastRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t, memstore.New())
		h.primary.state.Store(refuses)
		first := try(t, h.process(redlatch.Observer{}), nil)
		grant := func() {
			_ = first.Unlock()
			time.Sleep(time.Second)
		}
		store, err := degrade.New(h.primary, lateRenewal{shared{h.local}, grant}, degrade.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		locks, err := redlatch.New(store, redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = locks.Close(t.Context()) }()
		defer h.primary.state.Store(up)

		held, err := locks.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * redlatch.DefaultTTL)
		if err := held.Seal(time.Minute, "done"); err != nil {
			t.Error(err)
		}
	})
}
