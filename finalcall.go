package redlatch

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// finalCallTimeout leaves time for a withdrawal, so that a wait ends at most minCallTimeout late.
const finalCallTimeout = minCallTimeout - withdrawalWait

// finalCall ends a wait that has reached its limit, and returns its result. That is the error
// expired, unless the claim holds the lock or the store has failed.
//
// Under overload, the first waiter is always the next to give up. A plain withdrawal would waste
// nearly every grant:
//
//	A's wait ends, and A sends Leave.
//	The holder releases, and the store grants the lock to A.
//	A's Leave arrives, and the store grants the lock to B, whose Leave is in flight too.
func (a *attempt) finalCall(expired error) (lease.Standing, error) {
	ctx, cancel := context.WithTimeout(a.caller, finalCallTimeout)
	defer cancel()
	a.claim.NoWait, a.claim.Final = true, true
	a.ask.LookFinally(elapsed.Now())
	st, err := a.join(ctx)
	holds := err == nil && a.ask.Answered(st, elapsed.Now()) == lease.Holds
	isWanted := a.caller.Err() == nil && a.closing().Err() == nil
	switch {
	case holds && isWanted: // mutant: final-call-wanted
		return st, nil
	case err != nil && !waitEnded(ctx, st, err):
		a.assumeHeld()
		a.failure = storeError(ctx, err)
		return lease.Standing{}, a.waitError(a.progress(), errMaxWait)
	}
	return lease.Standing{}, expired
}

// finalPollDelay returns when to poll the store for the last time, so that a lost notification does
// not make a waiter time out on a free lock. The wait ends with ctx or after limit, if that is not
// 0. The poll precedes the end by a tenth of the wait, up to a second; very short waits have none.
func finalPollDelay(ctx context.Context, limit time.Duration) (time.Duration, bool) {
	if end, ok := ctx.Deadline(); ok && (limit == 0 || time.Until(end) < limit) {
		limit = time.Until(end)
	}
	return limit - min(limit/10, time.Second), limit >= minCallTimeout
}
