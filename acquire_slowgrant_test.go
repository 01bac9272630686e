package redlatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
)

// The first call has to connect, so it takes four round trips. Less than one remains of its lease.
func TestGrantOnANewConnectionIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 200 * time.Millisecond
		a, _, store := pair(t)
		store.set(func(m *faultyStore) { m.late = 4 * roundTrip })
		time.AfterFunc(roundTrip, func() { store.set(func(m *faultyStore) { m.late = roundTrip }) })
		err := a.Do(t.Context(), "x", redlatch.Options{TTL: time.Second}, func(context.Context, *redlatch.Held) error {
			time.Sleep(3 * time.Second)
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestSlowGrantIsConfirmedAtMostOnce(t *testing.T) {
	for _, tt := range []struct {
		latency time.Duration
		options redlatch.Options
		joins   int64
	}{
		{400 * time.Millisecond, redlatch.Options{TTL: time.Second}, 1},
		{600 * time.Millisecond, redlatch.Options{TTL: time.Second}, 2},
		{400 * time.Millisecond, redlatch.Options{TTL: time.Second, StopMargin: 300 * time.Millisecond}, 2},
		{600 * time.Millisecond, redlatch.Options{TTL: time.Second, NoRenew: true}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, _, store := pair(t)
			store.set(func(m *faultyStore) { m.late = tt.latency })
			held, err := a.TryLock(t.Context(), "x", tt.options)
			if joins := store.joins.Load(); err != nil || joins != tt.joins {
				t.Fatalf("%+v: TryLock = %v after %d joins", tt, err, joins)
			}
			store.set(func(m *faultyStore) { m.late = 0 })
			mustUnlock(t, held)
		})
	}
}
