//go:build !linux

package elapsed

import "time"

// asleep returns how much further the wall clock has advanced than the monotonic clock. This is the
// best estimate without a clock that runs during suspend. Setting the wall clock forward counts as
// a suspend and ends trust early; a negative offset is ignored. The estimate is safe unless the
// clock is set back, which can hide a suspend.
func asleep(_, ahead time.Duration) time.Duration { return max(ahead, 0) }
