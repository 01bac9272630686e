package engine

import (
	"context"
	"math"
	"math/bits"
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A Reserver is a [Backend] on which a fast client cannot starve a slow one. Otherwise the fast one
// can write between every Load and Swap of the other.
//
// After conflicts, a client gives the record a version from a reserved range, and other clients
// delay their writes until it has written. The delay is limited, so a client that dies or stalls
// with a reservation costs no lock. Safety does not depend on reservations.
type Reserver interface {
	// Reserve atomically sets the Version of the named record to version, if the record exists and
	// its Version is lower. It changes nothing else.
	Reserve(ctx context.Context, name string, version int64) error
}

const (
	// A reserved version is minReserved, plus a priority, plus random bits.
	randomBits  = 40
	maxPriority = 15
	minReserved = math.MaxInt64 - (maxPriority+1)<<randomBits + 1

	// reserveAfter exceeds the time in which nearby clients resolve a conflict by backing off.
	reserveAfter = 50 * time.Millisecond

	// maxYield is the longest wait for reservations. A client needs two round trips to use one.
	maxYield = 2 * time.Second
)

// reserve reserves the record after a conflict, unless old has a reservation of at least the same
// priority. The priority rises when the time spent waiting doubles. It includes several round
// trips, so that a slow client finishes before those that wait for it catch up.
func (u *update) reserve(ctx context.Context, old Record, roundTrip time.Duration) error {
	waited := driver.Now().Sub(u.start)
	priority := min(bits.Len64(uint64((waited + 8*roundTrip).Milliseconds())), maxPriority)
	lowest := minReserved + int64(priority)<<randomBits
	reserver, ok := u.backend.(Reserver)
	if !ok || old.Version >= lowest || waited < reserveAfter {
		return nil
	}
	u.reservation = lowest + rand.Int64N(1<<randomBits)
	return reserver.Reserve(ctx, u.name, u.reservation)
}

// yields reports whether to leave the record to another client's reservation. An update spends at
// most a quarter of the next lease to expire on that, and half of a caller's time.
func (u *update) yields(old Record, q *lease.Queue) bool {
	if old.Version < minReserved || old.Version == u.reservation {
		return false
	}
	limit := maxYield
	if due := q.Due(); !due.IsZero() {
		limit = min(limit, due.Sub(q.Now)/3)
	}
	for _, req := range u.reqs {
		if deadline, ok := req.ctx.Deadline(); ok && req.ctx.Err() == nil {
			limit = min(limit, time.Until(deadline))
		}
	}
	return driver.Now().Sub(u.start) < limit
}
