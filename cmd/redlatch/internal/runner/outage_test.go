package runner

import (
	"testing"
	"time"
)

// The manual recommends a TTL of a minute for Sentinel, whose default failover takes 32s.
func TestSurvivableOutage(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		time.Second:      0,
		9 * time.Second:  3 * time.Second,
		30 * time.Second: 14 * time.Second,
		time.Minute:      32 * time.Second,
	} {
		if got := SurvivableOutage(ttl); got.Truncate(time.Second) != want {
			t.Errorf("SurvivableOutage(%v) = %v, want about %v", ttl, got, want)
		}
	}
}
