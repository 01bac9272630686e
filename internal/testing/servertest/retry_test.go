package servertest

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// failureRecorder records an error instead of failing the test.
type failureRecorder struct {
	testing.TB

	failed bool
}

func (r *failureRecorder) Errorf(string, ...any) { r.failed = true }

func TestFailureIsRepeatedOnlyAfterADelay(t *testing.T) {
	for name, c := range map[string]struct {
		retry       func(testing.TB, time.Duration, func() error)
		takes       time.Duration
		wantFailure bool
	}{
		"fast":                  {RetryIfSlow, time.Millisecond, true},
		"slow":                  {RetryIfSlow, time.Second, false},
		"long, without a stall": {RetryIfStalled, 30 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			recorder, attempts := &failureRecorder{TB: t}, 0
			c.retry(recorder, time.Second, func() error {
				time.Sleep(c.takes)
				attempts++
				if attempts == 1 {
					return errors.New("the first attempt fails")
				}
				return nil
			})
			if recorder.failed != c.wantFailure {
				t.Errorf("%s: failed = %t after %d attempts, want %t", name, recorder.failed, attempts, c.wantFailure)
			}
		})
	}
}

func TestStallAtTheEndOfAnAttemptIsMeasured(t *testing.T) {
	done := make(chan struct{})
	close(done)
	if stall := longestStall(time.Now().Add(-2*time.Second), done); stall < time.Second {
		t.Errorf("longestStall = %v, want about 2s", stall)
	}
}
