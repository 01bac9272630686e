// Package elapsed provides the clock that measures how long a lease can be trusted. It is monotonic
// and keeps running while the machine is suspended.
//
// Go's monotonic clock stops during suspend (golang/go#24595), so a laptop or virtual machine could
// resume and still trust an expired lease. This package adds the time spent in suspend to Go's
// clock. Unlike reading a different clock, that also works with the virtual time of
// testing/synctest. On Windows, Go's clock already includes that time.
package elapsed

import (
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/lease"
)

var (
	origin     = time.Now()
	wallOrigin = origin.UnixNano()
	before     = asleep(-1, 0) // time suspended before origin

	// extra is the suspend time simulated by tests.
	extra atomic.Int64
)

// age is the clock's value at origin. It keeps the zero Instant far in the past, even in a synctest
// bubble, which starts in the year 2000.
const age = 50 * 365 * 24 * time.Hour

// Now returns the current time on this process's clock.
func Now() lease.Instant {
	now := time.Now() // has no monotonic reading in a synctest bubble, so ahead is 0 there
	awake := now.Sub(origin)
	ahead := time.Duration(now.UnixNano()-wallOrigin) - awake
	return lease.Instant(age + awake + asleep(awake, ahead) - before + time.Duration(extra.Load()))
}

// Sleep simulates a suspend of duration d for tests: Now advances, but Go's clock does not.
func Sleep(d time.Duration) { extra.Add(int64(d)) }
