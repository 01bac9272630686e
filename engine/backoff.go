package engine

import (
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	// The range of the random pause after a conflict doubles from minBackoff to maxBackoff.
	minBackoff = time.Millisecond
	maxBackoff = 32 * time.Millisecond

	// A waiter's range is longer by up to backoffPerRival for each rival, and by at most maxCrowdBackoff.
	backoffPerRival = 25 * time.Millisecond
	maxCrowdBackoff = 2 * time.Second
)

// A backoff spreads the attempts of clients that conflict on a record.
//
// Of the attempts that overlap, only one succeeds. An update therefore leaves room for an attempt by each
// of its rivals, which are the processes that wait ahead of it. That costs it little, because they have
// their turns first. A claim that holds the lock or can acquire it has no rivals, and retries soonest.
type backoff struct {
	// These describe the record that the latest attempt read.
	waitersAhead []lease.Entry
	isSoleHolder bool

	base time.Duration // the latest range without rivals, or 0
}

// record records the outcomes of an attempt on q. holds is set if a request has a hold.
func (b *backoff) record(q *lease.Queue, outs [][]driver.Outcome, holds bool) {
	holders := waitlist.Holders(q)
	b.isSoleHolder = holds && holders <= 1
	if holds {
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
	b.waitersAhead = q.Claims[min(holders, ahead):ahead]
}

// rivals counts processes, because the claims of one process share their writes.
func (b *backoff) rivals() int {
	type process struct {
		host string
		pid  int
	}
	seen := make(map[process]bool)
	for _, c := range b.waitersAhead {
		seen[process{c.Owner.Host, c.Owner.PID}] = true
	}
	return len(seen)
}

// next returns the pause after an attempt that took the given time and had a conflict.
func (b *backoff) next(attemptTime time.Duration) time.Duration {
	if b.isSoleHolder {
		return rand.N(minBackoff)
	}
	if isFirstConflict := b.base == 0; isFirstConflict {
		attemptTime /= 2 // the rivals may not be writing
	}
	b.base = min(max(2*b.base, minBackoff), maxBackoff)
	forRivals := time.Duration(b.rivals()) * min(attemptTime, backoffPerRival)
	return rand.N(b.base + min(forRivals, maxCrowdBackoff))
}
