//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"context"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// wantWoken checks that event wakes the claim's waiter. The waiter's own timer cannot end the wait
// first, because the longest time between polls is a minute.
func wantWoken(t *testing.T, s *Store, name, id string, event func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
	defer cancel()
	polled := false
	_, err := s.waiting.Wait(ctx, name, id, 0, func(context.Context) (lease.Standing, time.Duration, error) {
		if polled {
			return lease.Standing{Rev: 1}, 0, nil
		}
		polled = true
		event()
		return lease.Standing{}, time.Hour, nil
	})
	if err != nil {
		t.Errorf("the waiter was not woken: %v", err)
	}
}

func TestCloseWakesWaiters(t *testing.T) {
	s := newStore(t, t.TempDir())
	wantWoken(t, s, "n", lease.NewID(), func() { must(t, s.Close()) })
}

func TestReleaseWakesTheWaiterOfAClaimThatAnotherStoreJoined(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	first, second := claim(time.Hour), claim(time.Hour)
	join(t, a, "n", first)
	join(t, b, "n", second)
	wantWoken(t, a, "n", second.ID, func() { leave(t, a, "n", first.ID, lease.Seal{}) })
}
