package redlatch_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/memstore"
)

// slowStore applies each call after a delay, unless its context ends first.
type slowStore struct {
	driver.Store

	delay atomic.Int64
}

func newSlowStore(delay time.Duration) *slowStore {
	s := new(slowStore)
	s.delay.Store(int64(delay))
	s.Store = hookstore.New(memstore.New(), func(ctx context.Context, c hookstore.Call) error {
		if !elapsed.Pause(ctx, time.Duration(s.delay.Load())) {
			return ctx.Err()
		}
		return c.Send()
	})
	return s
}

func (s *slowStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	elapsed.Pause(ctx, time.Duration(s.delay.Load()))
	return s.Store.Renew(ctx, refs)
}

func TestServerThatGrantsALockKeepsIt(t *testing.T) {
	for _, tt := range []struct {
		delay time.Duration
		o     redlatch.Options
	}{
		{1200 * time.Millisecond, redlatch.Options{}},
		{4500 * time.Millisecond, redlatch.Options{StopMargin: 8 * time.Second}},
		{1500 * time.Millisecond, redlatch.Options{TTL: 5 * time.Second}},
		{300 * time.Millisecond, redlatch.Options{TTL: time.Second}},
	} {
		t.Run(fmt.Sprint(tt.delay), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				held := mustLock(t, locker(t, newSlowStore(tt.delay), redlatch.Config{}), "x", tt.o)
				time.Sleep(5 * time.Minute)
				mustUnlock(t, held)
			})
		})
	}
}

func TestReleaseSucceedsOnAServerThatHasJustBecomeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(0)
		held := mustLock(t, locker(t, store, redlatch.Config{}), "x", redlatch.Options{})
		store.delay.Store(int64(3 * time.Second))
		mustUnlock(t, held)
	})
}

func TestOnlyACallWithItsFullTimeFindsAnOutage(t *testing.T) {
	for name, tt := range map[string]struct {
		delay  time.Duration
		o      redlatch.Options
		outage bool
	}{
		"cut short by MaxWait":  {time.Second, redlatch.Options{MaxWait: 250 * time.Millisecond}, false},
		"silent":                {time.Hour, redlatch.Options{}, true},
		"silent until MaxWait":  {time.Hour, redlatch.Options{MaxWait: 7 * time.Second, RetryFor: time.Minute}, true},
		"silent until RetryFor": {time.Hour, redlatch.Options{RetryFor: time.Second}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, err := locker(t, newSlowStore(tt.delay), redlatch.Config{}).Lock(t.Context(), "x", tt.o)
				mustBe(t, err, redlatch.ErrUnavailable)
				if driver.Outage(err) != tt.outage {
					t.Errorf("Outage(%v) = %v", err, !tt.outage)
				}
			})
		})
	}
}

func TestResponseAfterTheEndOfTheLeaseIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, store := pair(t)
		store.set(func(m *faultyStore) { m.late = 2 * time.Second })
		_, err := l.TryLock(t.Context(), "x", redlatch.Options{TTL: time.Second})
		if fault, ok := errors.AsType[*driver.Fault](err); !ok || driver.Outage(fault) {
			t.Errorf("TryLock = %v, want a fault that is no outage", err)
		}
	})
}

func TestShortLeaseSurvivesAServerThatBecomesSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(0)
		held := mustLock(t, locker(t, store, redlatch.Config{}), "x", redlatch.Options{TTL: 6 * time.Second})
		store.delay.Store(int64(1200 * time.Millisecond))
		time.Sleep(5 * time.Minute)
		mustUnlock(t, held)
	})
}

func TestRetryForDoesNotShortenACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, newSlowStore(time.Second), redlatch.Config{})
		mustUnlock(t, mustLock(t, l, "x", redlatch.Options{RetryFor: 200 * time.Millisecond}))
	})
}

func TestLostRaceIsTheCauseOfAFailedWait(t *testing.T) {
	for _, confirm := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var joins atomic.Int64
			store := hookstore.New(memstore.New(), func(ctx context.Context, c hookstore.Call) error {
				if c.Method != "Join" {
					return c.Send()
				}
				if joins.Add(1) == 1 {
					return &driver.Fault{Err: errors.New("connection reset")}
				}
				<-ctx.Done()
				return &driver.Fault{Err: ctx.Err(), Crowded: true}
			})
			o := redlatch.Options{MaxWait: 12 * time.Second, RetryFor: time.Second, Confirm: confirm}
			_, err := locker(t, store, redlatch.Config{}).Lock(t.Context(), "x", o)
			if !driver.Crowded(err) || driver.Outage(err) || !strings.Contains(err.Error(), "busy") {
				t.Errorf("Lock = %v, want a busy store", err)
			}
			if errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Lock = %v, but the caller's context has no deadline", err)
			}
		})
	}
}

// One hung master of a cluster makes each batch of renewals run until its timeout.
func TestSlowBatchesDoNotDelayOtherRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent atomic.Int64
		s := &slowServer{Store: memstore.New(), stuck: true, sent: func(string) { sent.Add(1) }}
		l := locker(t, s, redlatch.Config{KeepOnClose: true})
		var last *redlatch.Held
		for i := range 5000 {
			last = mustLock(t, l, fmt.Sprint("stuck", i), redlatch.Options{})
		}
		time.Sleep(12 * time.Second)
		if sent.Load() < 5000 || !last.Valid() {
			t.Errorf("%d of 5000 renewals were sent 2s after they were due", sent.Load())
		}
	})
}

func TestClosedClientIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errClient := errors.New("the client is closed")
		closed := make(chan struct{})
		l, err := redlatch.New(hookstore.New(memstore.New(), func(_ context.Context, c hookstore.Call) error {
			select {
			case <-closed:
				return &driver.Fault{Kind: driver.Unavailable, Err: errClient, Closed: true}
			default:
				return c.Send()
			}
		}), redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		mustLock(t, l, "held", redlatch.Options{})

		began := time.Now()
		err = l.Do(t.Context(), "job", redlatch.Options{}, func(context.Context, *redlatch.Held) error {
			close(closed)
			return nil
		})
		mustBe(t, err, redlatch.ErrNotReleased)
		_, err = l.TryLock(t.Context(), "withdrawn", redlatch.Options{})
		mustBe(t, err, redlatch.ErrUnavailable, errClient)
		mustBe(t, l.Close(t.Context()), redlatch.ErrUnavailable, errClient)
		if took := time.Since(began); took != 0 {
			t.Errorf("the calls took %v", took)
		}
	})
}
