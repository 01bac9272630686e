package elapsed

import (
	"testing"
	"time"
)

// Trust in a lease is measured with Now and its expiry with Uptime, so they must be one clock.
func TestUptimeAdvancesWithNow(t *testing.T) {
	outer, inner := Uptime(), Now()
	start := Uptime()
	for Uptime() < start+50*time.Millisecond {
		Pause(t.Context(), time.Millisecond)
	}
	least := Uptime() - start
	got := Now().Sub(inner)
	if most := Uptime() - outer; got < least || got > most {
		t.Errorf("Now advanced by %v, want %v to %v", got, least, most)
	}
}

func TestBootIDIsConstant(t *testing.T) {
	if first, second := BootID(), BootID(); first == "" || second != first {
		t.Errorf("BootID = %q, then %q", first, second)
	}
}
