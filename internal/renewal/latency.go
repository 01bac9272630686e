package renewal

import (
	"sync/atomic"
	"time"
)

// Latency is the duration of a store's latest successful call. It is safe for concurrent use.
type Latency struct{ took atomic.Int64 }

// Record records a call. The value is rounded, so that calls to a fast store never write it.
func (l *Latency) Record(took time.Duration) {
	const precision = 100 * time.Millisecond
	if rounded := int64(took.Truncate(precision)); l.took.Load() != rounded {
		l.took.Store(rounded)
	}
}

// Latest returns the recorded duration.
func (l *Latency) Latest() time.Duration { return time.Duration(l.took.Load()) }
