package waitlist

import (
	"sort"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const (
	// pollStep is the shortest expected time for a waiter to acquire and release the lock. It is also
	// the interval of the first waiter.
	pollStep = 2 * time.Millisecond

	// stallDivisor limits the delay from polling to a fraction of the time for which the queue has stalled.
	stallDivisor = 8
)

// A Pacer chooses the intervals between the polls of a waiter that receives no notifications.
//
// It measures how long the queue takes per claim, and sleeps for two fifths of the time in which the
// waiter expects to become the first. With a larger fraction, waiters miss their turns, which raises
// the estimates of the others. It slows down to its longest interval while the queue does not advance.
type Pacer struct {
	longest time.Duration

	ahead    int           // the claims ahead at the latest poll
	polled   lease.Instant // the time of the latest poll
	moved    lease.Instant // the latest poll that found a new value of ahead
	perClaim time.Duration // the latest estimate, or 0
}

// NewPacer returns a Pacer for a wait that begins now.
func NewPacer(longest time.Duration) *Pacer {
	now := elapsed.Now()
	return &Pacer{longest: longest, polled: now, moved: now}
}

// Next records a poll that has found the given numbers of claims and of waiters ahead. It returns the
// time until the next poll.
func (p *Pacer) Next(claimsAhead, waitersAhead int) time.Duration {
	now := elapsed.Now()
	followsLongHold := p.polled.Sub(p.moved) > p.longest
	if passed := p.ahead - claimsAhead; passed > 0 && !followsLongHold {
		p.perClaim = now.Sub(p.polled) / time.Duration(passed)
	}
	p.polled = now
	if claimsAhead != p.ahead {
		p.ahead = claimsAhead
		p.moved = now
	}
	untilFirst := time.Duration(waitersAhead) * max(p.perClaim*2/5, pollStep)
	return max(min(pollStep+untilFirst, p.longest), p.WhileStalled(now.Sub(p.moved)))
}

// WhileStalled returns the time between polls of a queue that has not advanced for the given time.
func (p *Pacer) WhileStalled(stalled time.Duration) time.Duration {
	return min(stalled/stallDivisor, p.longest)
}

// WaitersAhead returns how many of the claims ahead of st are not granted in q.
func WaitersAhead(q *lease.Queue, st lease.Standing) int { return max(st.Ahead-Holders(q), 0) }

// Holders returns the number of granted claims. They precede the waiters.
func Holders(q *lease.Queue) int {
	return sort.Search(len(q.Claims), func(i int) bool { return !q.Claims[i].Held() })
}
