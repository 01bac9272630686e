package jobrun

import (
	"errors"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/jobstate"
)

// retryDelay separates the attempts to store a result.
const retryDelay = time.Second

// StoresResult reports whether the release after an outcome keeps the job from running again.
func (r *Run) StoresResult(outcome jobstate.Outcome) bool {
	return r.Period != nil && outcome != jobstate.Abandoned && r.Period.Counts(outcome != jobstate.Succeeded)
}

// storeResult repeats the release while the lease lasts, so that an outage does not make a finished
// job run again. The Locker's own retries would end with the process.
func (r *Run) storeResult(held *redlatch.Held, result Result) error {
	var partialWrite error // reports that the record was stored on too few servers
	for attempt := 1; ; attempt++ {
		err := r.release(held, result)
		switch {
		case driver.Done(err):
			partialWrite = err
		case partialWrite != nil && isRetryable(err):
			err = partialWrite // a later timeout does not undo the write
		}
		left := time.Until(r.windowHold(held).Until())
		if !isRetryable(err) || left <= 0 {
			return err
		}
		if attempt == 1 && r.OnRetry != nil {
			r.OnRetry(left, err)
		}
		select {
		case <-time.After(min(left, retryDelay)):
		case <-r.StopRetries:
			return err
		}
	}
}

// isRetryable reports whether a release that failed with err can still succeed.
func isRetryable(err error) bool {
	return errors.Is(err, redlatch.ErrUnavailable) && !errors.Is(err, redlatch.ErrLost) && !driver.Closed(err)
}
