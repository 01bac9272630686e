package elapsed

import (
	"math"
	"testing"
	"time"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	for failures, limit := range map[int]time.Duration{1: time.Second, 2: 2 * time.Second, 6: 32 * time.Second, 7: time.Minute, math.MaxInt: time.Minute} {
		if d := Backoff(failures, time.Second, time.Minute); d < limit/2 || d >= limit {
			t.Errorf("the delay after %d failures is %v, want %v to %v", failures, d, limit/2, limit)
		}
	}
}
