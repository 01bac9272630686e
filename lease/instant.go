package lease

import (
	"math"
	"time"
)

// Instant is a reading of a process's monotonic clock, in nanoseconds since an arbitrary origin.
// The clock advances while the machine is suspended. An Instant cannot be compared with a store's
// time or with another process's Instant.
type Instant int64

// Never is later than every other Instant.
const Never Instant = math.MaxInt64

// Add returns the instant d after i. Never stays Never.
func (i Instant) Add(d time.Duration) Instant {
	if i == Never {
		return Never
	}
	return i + Instant(d)
}

// Sub returns the time from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }
