package redlatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// timeoutState is the part of an attempt that ends a wait at its limit.
//
// A notification can be lost, and a waiter must not time out on a free lock. It therefore rechecks its
// claim shortly before the limit, or ends with a final call if the store supports one.
type timeoutState struct {
	hasFinalCall bool // MaxWait and MaxAttempts end the wait with finalCall
	timers       []*time.Timer

	waitCtx    context.Context // for Store.Wait; requestRecheck cancels it
	cancelWait atomic.Pointer[context.CancelFunc]
}

// scheduleTimeout schedules the end of the wait and its recheck. st is the store's first response.
func (a *attempt) scheduleTimeout(ctx context.Context, st lease.Standing) {
	// Asked omits the time that a new claim spends behind others. A final call is not delayed by them.
	roundTrip := elapsed.Now().Sub(st.Asked)
	a.hasFinalCall = a.l.features.FinalJoin && roundTrip < finalCallTimeout

	if limit := a.o.attemptsTime(); limit > 0 {
		a.timers = append(a.timers, time.AfterFunc(limit, func() { a.endWait(errMaxWait) }))
	}
	if left, isLimited := a.timeUntilUncheckedEnd(ctx); isLimited && left >= minRecheckedWait {
		a.waitContext(ctx) // requestRecheck may run before the first Wait
		a.timers = append(a.timers, time.AfterFunc(recheckDelay(left), a.requestRecheck))
	}
}

// timeUntilUncheckedEnd returns the time until the wait ends without a final call.
func (a *attempt) timeUntilUncheckedEnd(ctx context.Context) (left time.Duration, isLimited bool) {
	if a.hasFinalCall {
		return timeLeft(a.caller) // a final call cannot follow the caller's own deadline
	}
	untilDeadline, hasDeadline := timeLeft(ctx)
	if limit := a.o.attemptsTime(); limit > 0 {
		return min(untilDeadline, limit), true
	}
	return untilDeadline, hasDeadline
}

func (s *timeoutState) stopTimers() {
	for _, timer := range s.timers {
		timer.Stop()
	}
}

// recheckDelay returns when to recheck a wait that has the given time left.
func recheckDelay(left time.Duration) time.Duration {
	return left - min(left/10, maxRecheckLead)
}

// waitContext returns the context for the next Store.Wait.
func (s *timeoutState) waitContext(parent context.Context) context.Context {
	if s.waitCtx == nil {
		ctx, cancel := context.WithCancel(parent)
		s.waitCtx = ctx
		s.cancelWait.Store(&cancel)
	}
	return s.waitCtx
}

// requestRecheck makes the attempt query the store instead of waiting for a notification.
func (s *timeoutState) requestRecheck() {
	if cancel := s.cancelWait.Load(); cancel != nil {
		(*cancel)()
	}
}

// recheck queries the store after requestRecheck has interrupted a Wait. Where a join would write the
// whole queue, the recheck only reads.
func (a *attempt) recheck(ctx context.Context) (lease.Standing, error) {
	a.waitCtx = nil
	if a.l.withdrawalsWrite() {
		const unknownRevision = 0 // Wait returns after one read
		ctx, cancel := context.WithTimeout(ctx, lease.CallTimeout)
		defer cancel()
		return a.l.store.Wait(ctx, a.name, a.claim.ID, unknownRevision)
	}
	a.ask.Failed() // the Wait got no response, so the next call is a Join
	a.ask.Look(elapsed.Now())
	return a.join(ctx)
}

// finalCall ends a wait that has reached its limit, whose error is expired. It returns the grant if
// the claim has received one.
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
	a.claim.NoWait = true
	a.claim.Final = true
	a.ask.LookFinally(elapsed.Now())
	st, err := a.join(ctx)
	isWanted := a.caller.Err() == nil && a.closing().Err() == nil
	isGranted := err == nil && a.ask.Answered(st, elapsed.Now()) == lease.Holds
	if isGranted && isWanted {
		return st, nil
	}
	if a.wasRefused() {
		expired = a.heldError(a.progress(), nil) // the holder may have changed
	}
	return lease.Standing{}, expired
}
