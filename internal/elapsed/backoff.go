package elapsed

import (
	"math/rand/v2"
	"time"
)

// Backoff returns the delay after one or more consecutive failures. Its limit doubles from first to
// longest. It has jitter, so that the clients of a failed server do not all retry together.
func Backoff(failures int, first, longest time.Duration) time.Duration {
	const maxDoublings = 16 // enough to exceed longest, without an overflow
	d := min(first<<min(failures-1, maxDoublings), longest)
	return d/2 + rand.N(d/2)
}

// PollInterval returns the delay between the polls of a waiter that cannot rely on a notification.
func PollInterval() time.Duration {
	const shortest, jitter = 50 * time.Millisecond, 100 * time.Millisecond
	return shortest + rand.N(jitter)
}
