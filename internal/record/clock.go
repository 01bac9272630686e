package record

import "time"

// maxStall is the largest backward step of a store's clock that is waited out. It absorbs the error
// of an estimated clock, and delays an expiry by at most as much.
const maxStall = time.Second

// SteppedBack reports whether a store's clock, which now reads now, has been set back since it dated
// a record at written. The queue must then continue from now, or nothing in it would expire until
// the clock has caught up. Its last ticket and its existing expiry times stay as they are, because
// the step itself may be the error, and be undone later.
func SteppedBack(written, now time.Time) bool { return written.Sub(now) > maxStall }
