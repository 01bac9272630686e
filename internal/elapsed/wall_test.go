package elapsed

import (
	"testing"
	"time"
)

func TestWallClockEstimate(t *testing.T) {
	const h, ms = time.Hour, time.Millisecond
	type reading struct{ awake, ahead, want time.Duration }
	for name, readings := range map[string][]reading{
		"suspends add up":           {{1, 0, 0}, {2, h, h}, {3, h, h}, {4, 3 * h, 3 * h}},
		"step back after a suspend": {{1, 2 * h, 2 * h}, {2, h, 2 * h}},
		"suspend after a step back": {{1, -2 * h, 0}, {2, -h, h}},
		"noise":                     {{1, ms, ms}, {2, -ms, ms}, {3, ms, ms}, {4, -ms, ms}, {5, ms, ms}},
		"delayed reading":           {{2, h, h}, {1, 0, h}, {3, h, h}},
		"virtual time":              {{1, h, h}, {-h, 0, 0}, {2, h, h}},
	} {
		var w wallTracker
		for i, r := range readings {
			if got := w.asleep(r.awake, r.ahead); got != r.want {
				t.Errorf("%s: reading %d: suspended for %v, want %v", name, i, got, r.want)
			}
		}
	}
}
