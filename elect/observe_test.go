package elect_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/memstore"
)

// An error means that the leader is unknown, so even an unchanged leader is news afterwards.
func TestObserveReportsAnOutageOnceAndThenTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		held, err := newLocker(t, store, "alice").Lock(t.Context(), "leader", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer held.Abandon()

		start := time.Now()
		interrupted := hookstore.New(store, func(_ context.Context, c hookstore.Call) error {
			isDown := time.Since(start) >= time.Minute && time.Since(start) < 2*time.Minute
			if isDown {
				return &driver.Fault{Kind: driver.Unavailable, Err: errors.New("unreachable")}
			}
			return c.Send()
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		var got []string
		for leader, err := range elect.Observe(ctx, newLocker(t, interrupted, "bob"), "leader", 0) {
			if err != nil {
				got = append(got, "error")
			} else {
				got = append(got, leader.Name)
			}
		}
		if want := []string{"alice", "error", "alice"}; !slices.Equal(got, want) {
			t.Errorf("Observe yielded %q, want %q", got, want)
		}
	})
}
