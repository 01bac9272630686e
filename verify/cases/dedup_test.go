//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
)

// A mark lasts for its window even after its process exits.
func TestDD03MarkOutlivesItsProcess(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		if p.memory != nil {
			return // memstore does not outlive its process
		}
		for _, first := range []string{"true", "false"} {
			c := start(t, p.childTask("mark", "dd03", time.Hour))
			if got := c.expect("marked"); got != first+" <nil>" {
				t.Errorf("the child printed %q, want %s", got, first)
			}
			if err := c.cmd.Wait(); err != nil {
				t.Error(err)
			}
		}
		if first, err := once.Mark(t.Context(), p.process(t, "b"), "dd03", once.Every(time.Hour)); first || err != nil {
			t.Errorf("repeated Mark = %v, %v", first, err)
		}
	})
}

func TestDD01ResetRemovesMark(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		w := once.Every(time.Hour)
		forget := func(want bool) {
			t.Helper()
			if was, err := once.Reset(t.Context(), b, "dd01", w, time.Now()); was != want || err != nil {
				t.Errorf("%v, %v; want %v", was, err, want)
			}
		}
		forget(false)
		for range 2 {
			if first, err := once.Mark(t.Context(), a, "dd01", w); !first || err != nil {
				t.Errorf("marked: %v, %v", first, err)
			}
			s, err := once.Look(t.Context(), b, "dd01", w, time.Now())
			if err != nil || len(s.Running) != 0 || s.Done == nil || s.Done.By != "a" || time.Since(s.Done.At).Abs() > testTimeout || s.Left > time.Hour || s.Left < time.Hour-testTimeout {
				t.Errorf("Look = %+v, %v", s, err)
			}
			forget(true)
		}
		forget(false)
	})
}

func TestDD13OneKeyForTwoRequestsIsAConflict(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		pay := func(l *redlatch.Locker, amount string) (string, error) {
			return once.Do(t.Context(), l, "dd13", once.Every(time.Hour), once.Options{Fingerprint: amount}, func(context.Context, *redlatch.Held) (string, error) {
				return "paid " + amount, nil
			})
		}
		if got, err := pay(a, "10"); got != "paid 10" || err != nil {
			t.Errorf("first request: %q, %v", got, err)
		}
		if got, err := pay(b, "10"); got != "paid 10" || !errors.Is(err, once.ErrDone) {
			t.Errorf("repeated request: %q, %v", got, err)
		}
		if got, err := pay(b, "99"); got != "" || !errors.Is(err, redlatch.ErrConflict) || errors.Is(err, once.ErrDone) {
			t.Errorf("different request with the same key: %q, %v", got, err)
		}
		if got, err := pay(a, ""); got != "paid 10" || !errors.Is(err, once.ErrDone) {
			t.Errorf("without a fingerprint: %q, %v", got, err)
		}
	})
}

// Cleanup by any process must preserve live markers and holds.
func TestDD04CleanupAndDD10StartupKeepMarkers(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		w, a := once.Every(time.Hour), p.process(t, "a")
		nothing := func(context.Context, *redlatch.Held) (string, error) { return "", nil }
		if _, err := once.Do(t.Context(), a, "done", w, once.Options{}, nothing); err != nil {
			t.Fatal(err)
		}
		if first, err := once.Mark(t.Context(), a, "marked", w); !first || err != nil {
			t.Fatal(first, err)
		}
		running := mustLock(t, a, "running", redlatch.Options{TTL: long})
		for i := range 2 {
			b := p.process(t, "b") // a short-lived process
			for n := range 10 {
				mustUnlock(t, mustLock(t, b, fmt.Sprint("other/", i, "/", n), redlatch.Options{}))
			}
			for _, err := range b.Names(t.Context(), "") {
				if err != nil {
					t.Error(err)
				}
			}
			if err := b.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}
		if _, err := once.Do(t.Context(), p.process(t, "c"), "done", w, once.Options{}, nothing); !errors.Is(err, once.ErrDone) {
			t.Errorf("repeated Do returned %v, want ErrDone", err)
		}
		if first, err := once.Mark(t.Context(), p.process(t, "c"), "marked", w); first || err != nil {
			t.Errorf("repeated Mark = %v, %v", first, err)
		}
		mustUnlock(t, running)
	})
}

// The report used a million markers. A few suffice to show a leak once the server's clock has
// passed their expiry.
func TestDD06MarkersLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	p := onTimedRedis(t)
	a := p.process(t, "a")
	for i := range 60 {
		key := fmt.Sprint("dd06/", i)
		if i%2 == 0 {
			if first, err := once.Mark(t.Context(), a, key, once.Every(5*time.Minute)); !first || err != nil {
				t.Fatal(first, err)
			}
			continue
		}
		_, err := once.Do(t.Context(), a, key, once.Every(5*time.Minute), once.Options{}, func(context.Context, *redlatch.Held) (string, error) {
			return key, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if bad := p.persistentKeys(t); len(bad) != 0 {
		t.Errorf("without an expiry: %v", bad)
	}
	p.server.ClockAhead(2 * time.Hour)
	servertest.Eventually(t, testTimeout, "all keys to be gone", func() bool {
		return p.do(t, "DBSIZE").(int64) <= 2 // the process index and this process's entry remain
	})
}
