package drivertest

import (
	"testing"
	"testing/synctest"
	"time"
)

// A failure during a stall is reported only on the last attempt.
func TestRetryAfterStall(t *testing.T) {
	for _, test := range []struct {
		what     string
		took     time.Duration // duration of a call
		wrong    int           // number of failing attempts
		attempts int
		counts   bool
	}{
		{"no failure", 2 * time.Second, 0, 1, false},
		{"the server stalls once", 2 * time.Second, 1, 2, false},
		{"the server always stalls", 2 * time.Second, maxAttempts, maxAttempts, true},
		{"the store is wrong", time.Millisecond, 1, 1, true},
		{"the store hangs", hangTimeout, 1, 1, true},
	} {
		t.Run(test.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &recorder{ctx: t.Context()}
				attempts, ended := 0, 0
				retryAfterStall(r, func(t T) {
					t.Cleanup(func() { ended++ })
					t.(*attempt).took(test.took)
					if attempts++; attempts <= test.wrong {
						t.Fatalf("failure in attempt %d", attempts)
					}
				})
				if attempts != test.attempts || ended != attempts || len(r.cleanup) > 0 {
					t.Errorf("%d attempts, want %d; %d cleanups", attempts, test.attempts, ended)
				}
				if counts := len(r.faults) > 0; counts != test.counts {
					t.Errorf("reported failures: %q", r.faults)
				}
			})
		})
	}
}
