package engine

import (
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	// These limit the range of the random pause after a conflict.
	minBackoff = time.Millisecond
	maxBackoff = 500 * time.Millisecond

	// minRivals allows for the clients that are about to join, which a record does not show.
	minRivals = 4
)

// A backoff spreads the attempts of clients that conflict on a record.
//
// Of the attempts that overlap, only one succeeds. The pause is therefore a random part of a number
// of attempts' durations, which doubles with each conflict until every rival has room for one. An update
// counts only the claims ahead of its own as rivals, so a holder and the first waiters retry soonest.
type backoff struct {
	rivals int // in the record that the latest attempt read
	span   int // the latest range of pauses, in attempts' durations
}

// countRivals records the outcomes of an attempt on q. holds is set if a request has a hold.
func (b *backoff) countRivals(q *lease.Queue, outs [][]driver.Outcome, holds bool) {
	if holds { // mutant: backoff-holder
		b.rivals = max(waitlist.Holders(q)-1, 0)
		return
	}
	ahead := len(q.Claims)
	for _, request := range outs {
		for _, out := range request {
			if out.State == lease.Waiting {
				ahead = min(ahead, out.Ahead)
			}
		}
	}
	b.rivals = max(ahead, minRivals) // mutant: backoff-crowd
}

// next returns the pause after an attempt that took the given time and had a conflict.
func (b *backoff) next(attemptTime time.Duration) time.Duration {
	b.span = min(max(2*b.span, 1), b.rivals)
	return rand.N(min(minBackoff+time.Duration(b.span)*attemptTime, maxBackoff))
}
