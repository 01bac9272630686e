package elapsed

import "time"

// asleep returns 0, because Go's monotonic clock on Windows is the interrupt time, which includes
// sleep and hibernation and is not affected by setting the wall clock.
func asleep(_, _ time.Duration) time.Duration { return 0 }
