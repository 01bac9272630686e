package elapsed_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
)

func TestNowAdvancesInSynctest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := elapsed.Now()
		time.Sleep(time.Hour)
		if d := elapsed.Now().Sub(began); d != time.Hour {
			t.Errorf("elapsed %v, want 1h", d)
		}
		if d := elapsed.Now().Sub(began); d != time.Hour {
			t.Errorf("the clock advanced by %v between readings", d-time.Hour)
		}
	})
}

func TestNowIncludesSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, timers := elapsed.Now(), time.Now()
		elapsed.Sleep(time.Hour)
		defer elapsed.Sleep(-time.Hour) // the clock is global
		if d := time.Since(timers); d != 0 {
			t.Errorf("Go's clock advanced by %v", d)
		}
		if d := elapsed.Now().Sub(began); d != time.Hour {
			t.Errorf("elapsed %v, want 1h", d)
		}
		time.Sleep(time.Minute)
		if d := elapsed.Now().Sub(began); d != time.Hour+time.Minute {
			t.Errorf("elapsed %v, want 1h1m", d)
		}
	})
}

func TestNowNeverGoesBack(t *testing.T) {
	last, began := elapsed.Now(), time.Now()
	for range 100_000 {
		now := elapsed.Now()
		if now < last {
			t.Fatalf("the clock went back by %v", last.Sub(now))
		}
		last = now
	}
	// Without a suspend, the clock matches Go's to within a millisecond.
	first := elapsed.Now()
	if d := first.Sub(last); d < 0 || d > time.Since(began)+time.Millisecond {
		t.Errorf("%v between two readings", d)
	}
}
