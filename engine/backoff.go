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

	// In a long queue, the range can exceed maxBackoff. Its limit is then backoffPerProcess for each
	// process that waits ahead, up to maxCrowdBackoff.
	backoffPerProcess = 25 * time.Millisecond
	maxCrowdBackoff   = 2 * time.Second

	// minRivals allows for the clients that are about to join, which a record does not show.
	minRivals = 4
)

// A backoff spreads the attempts of clients that conflict on a record.
//
// Of the attempts that overlap, only one succeeds. The pause is therefore a random part of a number
// of attempts' durations, which doubles with each conflict until every rival has room for one. An update
// counts only the claims ahead of its own as rivals, so a holder and the first waiters retry soonest.
//
// Behind many waiting processes, the first pause already has room for half of them. A withdrawal's call
// ends after a second, so doubling from one attempt would never spread their writes.
type backoff struct {
	// These describe the record that the latest attempt read.
	rivals       int
	waitersAhead []lease.Entry

	span int // the latest range of pauses, in attempts' durations
}

// countRivals records the outcomes of an attempt on q. holds is set if a request has a hold.
func (b *backoff) countRivals(q *lease.Queue, outs [][]driver.Outcome, holds bool) {
	holders := waitlist.Holders(q)
	if holds { // mutant: backoff-holder
		b.rivals = max(holders-1, 0)
		b.waitersAhead = nil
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
	b.waitersAhead = q.Claims[min(holders, ahead):ahead]
}

// next returns the pause after an attempt that took the given time and had a conflict.
func (b *backoff) next(attemptTime time.Duration) time.Duration {
	processes := countProcesses(b.waitersAhead) // mutant: backoff-processes
	b.span = min(max(2*b.span, 1, processes/2), b.rivals)
	crowdLimit := min(time.Duration(processes)*backoffPerProcess, maxCrowdBackoff)
	limit := max(maxBackoff, crowdLimit)
	return rand.N(min(minBackoff+time.Duration(b.span)*attemptTime, limit))
}

// countProcesses returns the number of processes that own the claims. The claims of one process share
// their writes.
func countProcesses(claims []lease.Entry) int {
	type process struct {
		host string
		pid  int
	}
	seen := make(map[process]bool)
	for _, c := range claims {
		seen[process{c.Owner.Host, c.Owner.PID}] = true
	}
	return len(seen)
}
