package redlatch_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/memstore"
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
	if _, err := l.Lock(ctx, "x", redlatch.Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
	if n := m.joins.Load(); n != 0 {
		t.Errorf("%d joins were sent with a canceled context", n)
	}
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
