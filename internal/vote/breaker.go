package vote

import (
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Breaker is a circuit breaker. It blocks calls to an unresponsive server except for occasional
// probes, so that only the probes wait for a timeout. The zero value allows all calls.
type Breaker struct {
	fails int
	since lease.Instant // time of the first failure
	probe lease.Instant // when the next probe is allowed
}

const (
	failureThreshold = 3 // consecutive failures that open the breaker
	minProbeInterval = 50 * time.Millisecond
	maxProbeInterval = time.Second
)

// Open reports whether calls are blocked.
func (b *Breaker) Open() bool { return b.fails >= failureThreshold }

// Allow reports whether a call may proceed. An open breaker allows one call whenever a probe is
// due.
func (b *Breaker) Allow(now lease.Instant) bool {
	if !b.Open() {
		return true
	}
	if now < b.probe {
		return false
	}
	b.probe = now.Add(b.pause())
	return true
}

// Report records whether a call received a response.
func (b *Breaker) Report(now lease.Instant, answered bool) {
	if answered {
		*b = Breaker{}
		return
	}
	if b.fails == 0 {
		b.since = now
	}
	b.fails++
	if b.Open() {
		b.probe = now.Add(b.pause())
	}
}

// Silent returns how long the server has been unresponsive.
func (b *Breaker) Silent(now lease.Instant) time.Duration {
	if b.fails == 0 {
		return 0
	}
	return now.Sub(b.since)
}

func (b *Breaker) pause() time.Duration {
	return min(minProbeInterval<<min(b.fails-failureThreshold, 10), maxProbeInterval)
}
