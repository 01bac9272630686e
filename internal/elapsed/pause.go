package elapsed

import (
	"context"
	"time"
)

// Pause sleeps for d and reports whether it finished before ctx ended. Like any timer, it does not
// count time spent in suspend.
func Pause(ctx context.Context, d time.Duration) bool {
	if d <= 0 { // concurrent timers that are already due can crash the race detector under testing/synctest
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// CatchUp reports whether the deadline of ctx has passed, and if so waits for ctx to end. Call it
// before judging an error: a socket with the same deadline can time out just before ctx does, and
// that is not a failure of the store.
func CatchUp(ctx context.Context) (pastDeadline bool) {
	deadline, ok := ctx.Deadline()
	if !ok || time.Now().Before(deadline) {
		return false
	}
	Pause(ctx, time.Second) // bounded, because a custom context might never end
	return true
}
