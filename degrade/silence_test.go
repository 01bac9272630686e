package degrade_test

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// impatient is a client with its own timeout, whose server is silent until the given time.
type impatient struct {
	driver.Store
	timeout time.Duration
	until   time.Time
}

func (c impatient) await(ctx context.Context) error {
	silence := time.Until(c.until)
	switch {
	case silence <= 0:
	case !elapsed.Pause(ctx, min(silence, c.timeout)):
		return &driver.Fault{Err: ctx.Err(), Crowded: true} // as if it were queued behind another call
	case silence > c.timeout:
		return &driver.Fault{Err: os.ErrDeadlineExceeded}
	}
	return nil
}

func (c impatient) Join(ctx context.Context, name string, claim lease.Claim) (lease.Standing, error) {
	if err := c.await(ctx); err != nil {
		return lease.Standing{}, err
	}
	st, err := c.Store.Join(ctx, name, claim)
	st.Once = true
	return st, err
}

func (c impatient) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if err := c.await(ctx); err != nil {
		return lease.Standing{}, err
	}
	return c.Store.Leave(ctx, name, id, ticket, seal)
}

func TestClientTimeoutIsNotAnOutage(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			primary := memstore.New()
			try(t, newHost(t, primary).process(redlatch.Observer{}), nil)
			a := newHost(t, primary)
			l := a.process(redlatch.Observer{})
			a.primary.Store = impatient{primary, timeout, time.Now().Add(4500 * time.Millisecond)}
			try(t, l, redlatch.ErrHeld)
		})
	}
}

func TestClientTimeoutsInAProbeAreNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		try(t, newHost(t, primary).process(redlatch.Observer{}), nil)
		a := newHost(t, primary)
		a.primary.Store = impatient{primary, time.Second, time.Now().Add(5500 * time.Millisecond)}
		l := a.process(redlatch.Observer{})
		for range 10 {
			if _, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: 1500 * time.Millisecond}); err == nil {
				t.Fatal("two holders")
			}
		}
	})
}

func TestClientTimeoutsForTheFullTimeAreAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, began := newHost(t, memstore.New()), time.Now()
		a.primary.Store = impatient{a.primary.Store, 2 * time.Second, began.Add(time.Hour)}
		held := try(t, a.process(redlatch.Observer{}), nil)
		if took := time.Since(began); took != lease.InnerTimeout || !errors.Is(held.Degraded(), os.ErrDeadlineExceeded) {
			t.Errorf("degraded after %v: %v", took, held.Degraded())
		}
	})
}

// The copy that timed out may still add the claim.
func TestRepeatedJoinIsNotReportedAsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		try(t, newHost(t, primary).process(redlatch.Observer{}), nil)
		s, err := degrade.New(impatient{shared{primary}, time.Second, time.Now().Add(2 * time.Second)}, memstore.New(), degrade.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true})
		if err != nil || st.State != lease.Busy || st.Once {
			t.Errorf("Join = %v, Once %t, %v; want Busy without Once", st.State, st.Once, err)
		}
	})
}

// dropped sends its first Join on a connection that has been dropped silently.
type dropped struct {
	driver.Store
	replaced atomic.Bool
}

func (d *dropped) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if !d.replaced.Swap(true) {
		<-ctx.Done()
		return lease.Standing{}, &driver.Fault{Err: ctx.Err()}
	}
	return d.Store.Join(ctx, name, c)
}

func TestOneSilentConnectionIsNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		try(t, newHost(t, primary).process(redlatch.Observer{}), nil)
		a := newHost(t, primary)
		a.primary.Store = &dropped{Store: primary}
		l := a.process(redlatch.Observer{})
		if _, err := l.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrUnavailable) || driver.Outage(err) {
			t.Fatalf("TryLock = %v, want ErrUnavailable without an outage", err)
		}
		try(t, l, redlatch.ErrHeld)
	})
}
