package redlatch_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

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
