package degrade_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestSlowPrimaryIsNotDown(t *testing.T) {
	for _, latency := range []time.Duration{300 * time.Millisecond, 1500 * time.Millisecond, 4500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			primary := memstore.New()
			a, b := newHost(t, primary), newHost(t, primary)
			a.primary.Store = far{primary, latency}
			try(t, b.process(redlatch.Observer{}), nil)
			l := a.process(redlatch.Observer{})
			for wait := 50 * time.Millisecond; wait < 10*time.Second; wait += wait / 4 {
				if _, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: wait}); err == nil {
					t.Fatalf("latency %v, MaxWait %v: two holders", latency, wait)
				}
			}
			try(t, l, redlatch.ErrHeld)
		})
	}
}

func TestShortDeadlinesFallBackOnlyWhileThePrimaryHangs(t *testing.T) {
	for _, interval := range []time.Duration{100 * time.Millisecond, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			a := newHost(t, memstore.New())
			l := a.process(redlatch.Observer{})
			outcome := func() string {
				time.Sleep(interval)
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				defer cancel()
				held, err := l.TryLock(ctx, "x", redlatch.Options{})
				if err != nil {
					return "failed"
				}
				return fmt.Sprint("degraded ", held.Degraded() != nil, ", release ", held.Unlock())
			}
			a.primary.state.Store(hangs)
			if got := outcome(); got != "failed" {
				t.Errorf("interval %v: before any call had its full time: %s", interval, got)
			}
			for _, step := range []struct {
				state int32
				want  string
			}{{hangs, "degraded true, release <nil>"}, {up, "degraded false, release <nil>"}} {
				a.primary.state.Store(step.state)
				for began := time.Now(); time.Since(began)+interval < 6*time.Second; {
					outcome()
				}
				if got := outcome(); got != step.want {
					t.Errorf("interval %v: %s, want %s", interval, got, step.want)
				}
			}
		})
	}
}

func TestShortLeaseFallsBackWhileThePrimaryHangs(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a := newHost(t, memstore.New())
			a.primary.state.Store(hangs)
			held, err := a.process(redlatch.Observer{}).TryLock(t.Context(), "x", redlatch.Options{TTL: ttl})
			if err != nil {
				t.Fatalf("TTL %v: %v", ttl, err)
			}
			time.Sleep(time.Minute)
			if held.Degraded() == nil || !held.Valid() {
				t.Errorf("TTL %v: degraded %v, valid %v", ttl, held.Degraded(), held.Valid())
			}
			try(t, a.process(redlatch.Observer{}), redlatch.ErrHeld)
		})
	}
}

// The local store leaves the primary less than its full time, so only the probe finds the outage.
func TestSecondCallFallsBackDespiteASlowLocalStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newHost(t, memstore.New())
		a.primary.state.Store(hangs)
		s, err := degrade.New(a.primary, far{a.local, 400 * time.Millisecond}, degrade.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, want := range []lease.State{lease.Gone, lease.Held} {
			ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout)
			st, err := s.Join(ctx, fmt.Sprint(want), lease.Claim{ID: lease.NewID(), TTL: time.Minute})
			cancel()
			if st.State != want {
				t.Errorf("Join = %v, %v; want %v", st.State, err, want)
			}
		}
	})
}

// stale fails the first copy of each release, like a pooled connection that has been reset.
type stale struct {
	driver.Store
	seen sync.Map
}

func (s *stale) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if _, repeated := s.seen.LoadOrStore(id, true); !repeated {
		return lease.Standing{}, io.EOF
	}
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

func TestProbeOnAStaleConnectionFindsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a := newHost(t, primary)
		a.primary.Store = &stale{Store: far{primary, time.Second}}
		try(t, newHost(t, primary).process(redlatch.Observer{}), nil)
		l := a.process(redlatch.Observer{})
		if _, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Second / 2}); !errors.Is(err, redlatch.ErrUnavailable) {
			t.Fatalf("Lock = %v, want ErrUnavailable", err)
		}
		synctest.Wait()
		try(t, l, redlatch.ErrHeld)
	})
}

func TestUnsealReachesTheHostThatSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		worker := newHost(t, primary).process(redlatch.Observer{})
		operator := newHost(t, primary).process(redlatch.Observer{})
		if err := errors.Join(try(t, worker, nil).Seal(time.Hour, "done"), operator.Unseal(t.Context(), "x")); err != nil {
			t.Fatal(err)
		}
		try(t, worker, nil)
	})
}

func TestUnsealReachesAWaiterOnTheHostThatSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, operator := newHost(t, primary), newHost(t, primary).process(redlatch.Observer{})
		held := try(t, a.process(redlatch.Observer{}), nil)
		time.AfterFunc(time.Second, func() { _ = held.Seal(time.Hour, "done") })
		time.AfterFunc(time.Minute, func() { _ = operator.Unseal(t.Context(), "x") })
		began := time.Now()
		_, err := a.process(redlatch.Observer{}).Lock(t.Context(), "x", redlatch.Options{})
		if took := time.Since(began); err != nil || took.Truncate(time.Second) != time.Minute {
			t.Errorf("Lock = %v after %v", err, took)
		}
	})
}

func TestUnsealSucceedsOnlyOnceBothStoresAreUnsealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newHost(t, memstore.New())
		l := a.process(redlatch.Observer{})
		seal := func(state int32) {
			a.primary.state.Store(state)
			if err := try(t, l, nil).Seal(time.Hour, "done"); err != nil {
				t.Fatal(err)
			}
		}
		seal(up)
		seal(refuses)
		if err := l.Unseal(t.Context(), "x"); !errors.Is(err, redlatch.ErrUnavailable) {
			t.Errorf("Unseal during an outage = %v", err)
		}
		seal(refuses)
		try(t, l, redlatch.ErrSealed)
		a.primary.state.Store(up)
		if err := l.Unseal(t.Context(), "x"); err != nil {
			t.Fatal(err)
		}
		try(t, l, nil)
	})
}

func TestConditionalForgetFailsDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, a := t.Context(), newHost(t, memstore.New())
		l := a.process(redlatch.Observer{})
		g, _ := flight.New(l, flight.Options{})
		load := func(value string) {
			if got, err := g.Do(ctx, "x", time.Hour, func(context.Context) (string, error) { return value, nil }); got != value || err != nil {
				t.Fatalf("Do = %q, %v; want %q", got, err, value)
			}
		}
		load("old")
		q, err := l.Inspect(ctx, "x")
		if err != nil {
			t.Fatal(err)
		}
		a.primary.state.Store(refuses)
		if err := g.ForgetIf(ctx, "x", "old"); !errors.Is(err, redlatch.ErrUnavailable) {
			t.Errorf("ForgetIf = %v, want ErrUnavailable", err)
		}
		if err := l.RemoveSeal(ctx, "x", q.Seal()); !errors.Is(err, redlatch.ErrUnavailable) {
			t.Errorf("RemoveSeal = %v, want ErrUnavailable", err)
		}
		load("old") // on this host only
		a.primary.state.Store(up)
		if err := g.ForgetIf(ctx, "x", "old"); err != nil {
			t.Fatal(err)
		}
		load("new")
	})
}
