package elapsed

import (
	"context"
	"time"
)

// Pause sleeps for d and reports whether it finished before ctx ended. Like any timer, it does not
// count time spent in suspend.
func Pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
