package quorum

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A vote is split if a round fails although no other claim is known to have a majority. Concurrent
// claims then each have a minority of the servers, and roll it back. To report one of them as the
// holder would make every host skip a job that nobody runs. See decisions/0017.

const (
	// confirmingRounds is how many consecutive rounds must find the same split before a claim that may
	// have a majority is reported as the holder.
	confirmingRounds = 4

	// splitGrace is how long a split vote waits for the servers that can still decide it. The
	// confirming rounds must fit in one call, even if those servers hang.
	splitGrace = lease.CallTimeout / (2 * confirmingRounds)
)

// The pause after a split vote. See splitHistory.pause.
const (
	minPause        = 2 * time.Millisecond
	minJitter       = 10 * time.Millisecond
	maxJitter       = time.Second
	roundsPerJitter = 8
)

var errSplit = errors.New("no claim has a majority of the servers")

// split describes a split vote. A claim gets a new ticket in each of its rounds, so two splits are
// equal only if their blocker was not rolled back in between.
type split struct {
	blocker string // the claim or seal on the most servers; see blockerKey
	ticket  uint64 // the blocker's

	// mayBeHeld means that the blocker has a majority if the servers that did not vote have it too.
	mayBeHeld bool
}

// splitHistory has the split votes of one call.
type splitHistory struct {
	count   int
	latest  split
	repeats int // how many consecutive rounds have found latest
}

func (h *splitHistory) add(s split) {
	if s != h.latest {
		h.latest = s
		h.repeats = 0
	}
	h.count++
	h.repeats++
}

// confirmsHolder reports whether the latest blocker counts as the holder.
func (h *splitHistory) confirmsHolder() bool {
	return h.latest.mayBeHeld && h.repeats >= confirmingRounds
}

// pause returns a random delay before the next round. took is the duration of the latest one. The
// delay leaves time for another round before ctx's deadline.
//
// Two rounds collide if they overlap, so competing claims need a jitter of several rounds. Only a
// change in the vote shows such a claim. Until then the pause is short, so that it does not delay
// the refusal of a lock that is held.
func (h *splitHistory) pause(ctx context.Context, took time.Duration) time.Duration {
	jitter := minJitter
	if hasChanged := h.count > 1 && h.repeats == 1; hasChanged {
		jitter = max(jitter, roundsPerJitter*took)
	}
	rounds := max(h.count, 1)
	jitter = min(time.Duration(rounds)*jitter, maxJitter)
	if deadline, ok := ctx.Deadline(); ok {
		jitter = min(jitter, max(time.Until(deadline)-took, minJitter))
	}
	return time.Duration(rounds)*minPause + rand.N(jitter)
}

// splitError returns the error of a call that has ended between or during the rounds after a split
// vote. A majority has responded, so it is no outage.
func splitError(ctx context.Context) error {
	switch err := ctx.Err(); {
	case err == nil:
		return &driver.Fault{Kind: driver.Unavailable, Err: errSplit, Crowded: true}
	case errors.Is(err, context.DeadlineExceeded):
		return &driver.Fault{Kind: driver.Unavailable, Err: fmt.Errorf("%w: %w", errSplit, err), Crowded: true}
	default:
		return &driver.Fault{Kind: driver.Unavailable, Err: err, Unrecognized: true}
	}
}
