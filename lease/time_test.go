package lease

import (
	"testing"
	"time"
)

func TestShortGrantFromASlowStoreIsConfirmed(t *testing.T) {
	for took, want := range map[time.Duration]Verdict{100 * time.Millisecond: Holds, 1500 * time.Millisecond: LookAgain} {
		a, now := Ask{Terms: Terms{TTL: 30 * time.Second}}, Instant(1)
		a.Look(now)
		now = now.Add(took)
		a.Answered(Standing{State: Waiting}, now)
		a.Look(now)
		if got := a.Answered(Standing{State: Held, Asked: now, Lease: 5 * time.Second}, now); got != want {
			t.Errorf("after a Join of %v: verdict %v, want %v", took, got, want)
		}
	}
}

func TestRenewalOfAShortGrantLeavesTimeForARetry(t *testing.T) {
	k := Keep(Terms{TTL: time.Hour}, 1, 5*time.Second)
	if got := k.Timeout(time.Minute); got > 5*time.Second/3 {
		t.Errorf("Timeout = %v", got)
	}
}
