package redlatch_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func TestRule7InvalidInputIsRejectedLocally(t *testing.T) {
	m := &faultyStore{Store: memstore.New()}
	l := locker(t, m, redlatch.Config{})
	for _, tt := range []struct {
		name string
		lock string
		o    redlatch.Options
	}{
		{"a negative TTL", "x", redlatch.Options{TTL: -time.Second}},
		{"a TTL of a nanosecond", "x", redlatch.Options{TTL: 1}},
		{"a TTL below the store's minimum", "x", redlatch.Options{TTL: 5 * time.Millisecond}},
		{"a TTL above the maximum", "x", redlatch.Options{TTL: redlatch.MaxTTL + 1}},
		{"a TTL of centuries", "x", redlatch.Options{TTL: 1 << 62}},
		{"a margin of most of the TTL", "x", redlatch.Options{TTL: time.Second, StopMargin: 600 * time.Millisecond}},
		{"a negative wait", "x", redlatch.Options{MaxWait: -1}},
		{"HoldAtLeast above MaxHold", "x", redlatch.Options{HoldAtLeast: 10 * time.Minute, MaxHold: 5 * time.Minute}},
		{"more weight than slots", "x", redlatch.Options{Slots: 2, Weight: 3}},
		{"weight without slots", "x", redlatch.Options{Weight: 1}},
		{"Shared with Slots", "x", redlatch.Options{Shared: true, Slots: 2}},
		{"Shared with HoldAtLeast", "x", redlatch.Options{Shared: true, HoldAtLeast: time.Second}},
		{"Slots with HoldAtLeast", "x", redlatch.Options{Slots: 2, HoldAtLeast: time.Second}},
		{"no name", "", redlatch.Options{}},
		{"a control character", "a\nb", redlatch.Options{}},
		{"a direction mark", "a\u202eb", redlatch.Options{}},
		{"invalid UTF-8", "a\xff", redlatch.Options{}},
		{"an oversized name", strings.Repeat("n", 201), redlatch.Options{}},
		{"an oversized note", "x", redlatch.Options{Note: strings.Repeat("n", 2000)}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for op, try := range map[string]func() error{
				"lock": func() error { _, err := l.Lock(t.Context(), tt.lock, tt.o); return err },
				"try":  func() error { _, err := l.TryLock(t.Context(), tt.lock, tt.o); return err },
				"all":  func() error { _, err := l.LockAll(t.Context(), []string{tt.lock}, tt.o); return err },
			} {
				err := try()
				if !errors.Is(err, redlatch.ErrInvalid) {
					t.Errorf("%s: %v, want ErrInvalid", op, err)
				}
			}
		})
	}
	if n := m.joins.Load(); n != 0 {
		t.Errorf("%d joins were sent", n)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := l.Lock(ctx, "x", redlatch.Options{})
	mustBe(t, err, context.Canceled)
	_, err = l.TryLock(ctx, "x", redlatch.Options{})
	mustBe(t, err, context.Canceled)
	if n := m.joins.Load(); n != 0 {
		t.Errorf("%d joins were sent with a canceled context", n)
	}
}

func TestRule7InvalidNamesAndTokensAreRejectedByEveryCall(t *testing.T) {
	store := hookstore.Before(memstore.New(), func(int) { t.Error("a call reached the store") })
	l := locker(t, store, redlatch.Config{Prefix: "app"}) // the prefix alone is a valid name
	valid := lease.Token{ID: lease.NewID(), Ticket: 7}.String()
	_, locked := l.Lock(t.Context(), "", redlatch.Options{})
	_, lockedAll := l.LockAll(t.Context(), []string{"a", ""}, redlatch.Options{})
	_, resumed := l.Resume(t.Context(), "", valid, redlatch.Options{})
	_, inspected := l.Inspect(t.Context(), "")
	_, broken := l.Break(t.Context(), "", redlatch.BreakOptions{})
	for _, err := range []error{locked, lockedAll, resumed, inspected, broken, l.Release(t.Context(), "", valid)} {
		mustBe(t, err, redlatch.ErrInvalid)
	}
	for _, token := range []string{"", "x", valid + "\x00", valid + "\r\n", " " + valid, valid + " ", `"` + valid + `"`, valid[:22]} {
		mustBe(t, l.Release(t.Context(), "x", token), redlatch.ErrInvalid)
		_, err := l.Resume(t.Context(), "x", token, redlatch.Options{})
		mustBe(t, err, redlatch.ErrInvalid)
	}
}

func TestLeaseIsTheRequestedTTLOrTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		for requested, want := range map[time.Duration]time.Duration{0: redlatch.DefaultTTL, time.Hour: time.Hour, redlatch.MaxTTL: redlatch.MaxTTL} {
			held := mustLock(t, a, "x", redlatch.Options{TTL: requested})
			q := must(a.Inspect(t.Context(), "x"))
			if left := q.Holders()[0].Expires.Sub(q.Now); left != want {
				t.Errorf("TTL %v: the stored lease is %v, want %v", requested, left, want)
			}
			if trust := time.Until(held.Until()); trust != trustOf(want) {
				t.Errorf("TTL %v: the hold is trusted for %v, want %v", requested, trust, trustOf(want))
			}
			mustUnlock(t, held)
		}
	})
}

func TestDriftShortensTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, memstore.New(), redlatch.Config{Drift: 2 * time.Second})
		start := time.Now()
		awaitLoss(t, mustLock(t, l, "x", redlatch.Options{TTL: 8 * time.Second, NoRenew: true}))
		if trust := time.Since(start); trust > 6*time.Second {
			t.Errorf("the hold was trusted for %v, want at most 6s", trust)
		}
	})
}

func TestRule7TTLIsRoundedUpToAMillisecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: 100*time.Millisecond + time.Nanosecond})
		q, err := a.Inspect(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		if left := q.Holders()[0].Expires.Sub(q.Now); left != 101*time.Millisecond {
			t.Errorf("the stored lease is %v", left)
		}
		mustUnlock(t, held)
	})
}

func TestTTLShorterThanDriftIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &faultyStore{Store: memstore.New()}
		l := locker(t, m, redlatch.Config{Drift: time.Second})
		_, err := l.Lock(t.Context(), "x", redlatch.Options{TTL: time.Second})
		mustBe(t, err, redlatch.ErrInvalid)
		if m.joins.Load() != 0 {
			t.Error("the claim was sent")
		}
	})
}

// A failed constructor returns a nil pointer, which is not a nil interface.
func TestNilStoreIsRejected(t *testing.T) {
	var none *memstore.Store
	for _, store := range []driver.Store{nil, none} {
		_, err := redlatch.New(store, redlatch.Config{})
		mustBe(t, err, redlatch.ErrInvalid)
	}
}

func TestMaxHoldBoundsTheWaitOfOthers(t *testing.T) {
	for _, o := range []redlatch.Options{
		{MaxHold: time.Millisecond},
		{MaxHold: 2 * time.Second},
		{MaxHold: 2 * time.Second, TTL: time.Hour, StopMargin: time.Second},
		{MaxHold: 2 * time.Second, NoRenew: true},
		{MaxHold: 29 * time.Second},
		{MaxHold: 45 * time.Second},
		{MaxHold: 10 * time.Minute, StopMargin: 5 * time.Second},
	} {
		t.Run(fmt.Sprint(o.MaxHold), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				start := time.Now()
				hung := mustLock(t, a, "x", o)
				next := mustLock(t, b, "x", redlatch.Options{})
				blocked := time.Since(start)

				// The holder has its StopMargin and about a second to stop.
				least := o.MaxHold + o.StopMargin + time.Second/2
				if most := least + time.Second; blocked < least || blocked > most {
					t.Errorf("the next holder waited for %v, want %v to %v", blocked, least, most)
				}
				if loss := awaitLoss(t, hung); loss.Why != lease.HeldTooLong {
					t.Errorf("lost because %v", &loss)
				}
				mustBe(t, hung.Unlock(), redlatch.ErrLost)
				mustUnlock(t, next)
			})
		})
	}
}

func TestWaitDoesNotShortenMaxHold(t *testing.T) {
	for _, noRenew := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := pair(t)
			first := mustLock(t, a, "x", redlatch.Options{})
			time.AfterFunc(5*time.Second, func() { _ = first.Unlock() })
			held := mustLock(t, b, "x", redlatch.Options{TTL: time.Hour, MaxHold: 20 * time.Second, NoRenew: noRenew})
			if loss := awaitLoss(t, held); loss.Why != lease.HeldTooLong {
				t.Errorf("NoRenew %v: lost because %v", noRenew, &loss)
			}
		})
	}
}

func TestRenewDoesNotOutlastMaxHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		start := time.Now()
		hung := mustLock(t, a, "x", redlatch.Options{TTL: 10 * time.Second, MaxHold: 12 * time.Second, NoRenew: true})
		time.Sleep(9 * time.Second)
		mustBe(t, hung.Renew(t.Context(), time.Hour), nil)
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{}))
		if blocked := time.Since(start); blocked < 12*time.Second || blocked > 14*time.Second {
			t.Errorf("the next holder waited for %v, want 12s to 14s", blocked)
		}
	})
}

func TestJobWithMaxHoldIsRecordedAfterAStall(t *testing.T) {
	for _, maxHold := range []time.Duration{2 * time.Second, 29 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			store, runs := newSlowStore(0), 0
			l := locker(t, store, redlatch.Config{})
			job := func(ctx context.Context, held *redlatch.Held) (string, error) {
				runs++
				time.Sleep(maxHold - 100*time.Millisecond)
				err := held.Renew(ctx, 0)
				store.delay.Store(int64(3 * time.Second))
				return "", err
			}
			o := once.Options{Lock: redlatch.Options{MaxHold: maxHold}}
			_, first := once.Do(t.Context(), l, "x", once.After(time.Hour), o, job)
			store.delay.Store(0)
			_, second := once.Do(t.Context(), l, "x", once.After(time.Hour), o, job)
			if first != nil || !errors.Is(second, once.ErrDone) {
				t.Errorf("MaxHold %v: %d runs: %v, then %v", maxHold, runs, first, second)
			}
		})
	}
}

func TestMaxHoldDoesNotLimitALeaseThatMaySeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, memstore.New(), redlatch.Config{})
		for _, o := range []redlatch.Options{{HoldAtLeast: time.Second}, {OnSeal: lease.SealFail}} {
			o.MaxHold = 2 * time.Second
			held := mustLock(t, l, fmt.Sprint(o.OnSeal), o)
			if left := time.Until(held.Until()); left < 20*time.Second {
				t.Errorf("%+v: the lease ends in %v", o, left)
			}
			mustUnlock(t, held)
		}
	})
}
