package redlatch_test

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// These are the times that the documentation promises.
const (
	firstResponseTime = 100 * ms // a shorter MaxWait can last this long
	withdrawalTime    = 25 * ms  // a failed call waits this long for its claim to leave
	turnLength        = 10 * ms
)

// clockError allows for the Locker's clock, which adds an estimate of the time spent in suspend.
const clockError = ms / 10

// limits returns how long the call must wait for a busy lock, and how long it may take.
func (w *world) limits(c *call) (shortest, longest time.Duration) {
	shortest, longest = math.MaxInt64, math.MaxInt64
	limit := func(from, to time.Duration) { shortest, longest = min(shortest, from), min(longest, to) }
	lateness := withdrawalTime
	if w.store.Features().FinalJoin {
		lateness = firstResponseTime
	}
	for _, contextEnd := range []time.Duration{c.timeout, c.cancel} {
		if contextEnd > 0 {
			limit(contextEnd, contextEnd+withdrawalTime)
		}
	}
	if c.o.MaxWait > 0 {
		limit(c.o.MaxWait, max(c.o.MaxWait, firstResponseTime)+lateness)
	}
	// An attempt ends with a response, which a faulty network can delay.
	untilResponse := w.roundTrip
	if w.faulty {
		untilResponse = 24 * time.Hour
	}
	if c.o.MaxAttempts > 0 {
		attempts := time.Duration(c.o.MaxAttempts-1) * c.o.AttemptWait
		limit(attempts, untilResponse+attempts+lateness+w.roundTrip)
	}
	if c.try {
		if _, joinsInBackground := w.store.(remote); joinsInBackground {
			untilResponse += 2 * w.roundTrip // an abandoned join and its withdrawal come first
		}
		limit(0, untilResponse+withdrawalTime)
	}
	return shortest, longest
}

// checkResult checks that the call has returned on time, and has failed only for a reason of its own.
func (w *world) checkResult(c *call) {
	took := c.end.Sub(c.start)
	shortest, longest := w.limits(c)
	if took > longest {
		w.t.Errorf("%v returned after %v, want at most %v: %v", c, took, longest, c.err)
	}
	if c.err == nil {
		return
	}
	sealed, unavailable := errors.Is(c.err, redlatch.ErrSealed), errors.Is(c.err, redlatch.ErrUnavailable)
	busy := sealed || errors.Is(c.err, redlatch.ErrHeld)
	canceled := c.cancel > 0 && errors.Is(c.err, context.Canceled)
	tooShortForResponse := c.timeout > 0 && c.timeout <= 3*w.roundTrip
	confirms := c.o.Confirm || (c.o.NoRenew && c.o.MaxHold > 0)
	mayEndDuringConfirmation := confirms && took >= shortest-clockError
	mayBeUnavailable := w.faulty || tooShortForResponse || mayEndDuringConfirmation || c.blamesAbandonedJoin()
	if !busy && !canceled && !(unavailable && mayBeUnavailable) {
		w.t.Errorf("%v failed after %v: %v", c, took, c.err)
	}
	retries := (c.process.retries || c.o.RetryFor > 0) && c.o.MaxAttempts == 0
	failsOnOutage := unavailable && !retries && !c.blamesAbandonedJoin()
	failsOnSeal := busy && c.o.OnSeal == lease.SealFail
	if took < shortest-clockError && !failsOnOutage && !failsOnSeal {
		w.t.Errorf("%v gave up after %v, want at least %v: %v", c, took, shortest, c.err)
	}
}

// blamesAbandonedJoin reports whether the call's error says that its own process's claim blocked it.
func (c *call) blamesAbandonedJoin() bool {
	return c.err != nil && strings.Contains(c.err.Error(), "to an earlier call")
}

// checkAbandonedJoins checks that a call blames an abandoned join only shortly after one, and that it
// does not report an outage.
func (w *world) checkAbandonedJoins() {
	for _, c := range w.calls {
		if !c.blamesAbandonedJoin() {
			continue
		}
		remembered := abandonedJoinMemory + w.roundTrip // the memory starts after the withdrawal
		if driver.Outage(c.err) || !c.process.network.abandonedBetween(c.end.Add(-remembered), c.end.Add(w.roundTrip)) {
			w.t.Errorf("%v failed without a reason: %v", c, c.err)
		}
	}
}

// checkGrant checks a new hold against the other holds, and against the store.
func (w *world) checkGrant(c *call, held *redlatch.Held) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.fence = held.Fence()
	if held.Context().Value(callKey{}) != c {
		w.t.Errorf("%v received the context of another call", c)
	}
	w.checkExclusion(c)
	for _, earlier := range w.holds {
		if (c.exclusive() || earlier.exclusive()) && c.fence <= earlier.fence {
			w.t.Errorf("%v has the fence %d after %d", c, c.fence, earlier.fence)
			break
		}
	}
	w.checkClaim(c, held)
	w.holders[c], w.holds = held, append(w.holds, c)
}

// checkExclusion relies on contexts, because they are what stops a holder's work.
func (w *world) checkExclusion(c *call) {
	weight := func(c *call) int { return w.claimOf(c).Weight() }
	used := weight(c)
	for other, held := range w.holders {
		if held.Context().Err() == nil {
			used += weight(other)
		}
	}
	if used > w.claimOf(c).Capacity() {
		w.t.Errorf("%v holds the lock beside conflicting holders", c)
	}
}

// claimOf returns the terms that the store must have for the call.
func (w *world) claimOf(c *call) lease.Claim {
	claim := lease.Claim{Slots: c.o.Slots, Need: c.o.Weight, TTL: cmp.Or(c.o.TTL, redlatch.DefaultTTL)}
	if c.o.Shared {
		claim.Mode = lease.Shared
	} else if c.o.Slots > 0 {
		claim.Mode = lease.Permit
	}
	return claim
}

// checkClaim checks that the store has the hold with the terms that its caller asked for.
func (w *world) checkClaim(c *call, held *redlatch.Held) {
	q := must(w.store.Inspect(w.t.Context(), "x"))
	i := slices.IndexFunc(q.Claims, func(e lease.Entry) bool { return e.Held() && e.HasFence(c.fence) })
	if i < 0 {
		if wasBroken := w.faulty && q.Seal().By != ""; !wasBroken {
			w.t.Errorf("%v has the fence %d, which no holder in the store has", c, c.fence)
		}
		return
	}
	got, want := q.Claims[i], w.claimOf(c)
	shortenedByMaxHold := c.o.MaxHold > 0 && got.TTL < want.TTL
	if got.Mode != want.Mode || got.Weight() != want.Weight() || (got.TTL != want.TTL && !shortenedByMaxHold) {
		w.t.Errorf("%v has a %v claim with the weight %d and the TTL %v", c, got.Mode, got.Weight(), got.TTL)
	}
	if held.Until().After(got.Expires) {
		w.t.Errorf("%v trusts its lease for %v longer than the store keeps it", c, held.Until().Sub(got.Expires))
	}
	hasFullLease := time.Until(held.Until()) >= trustOf(got.TTL)-3*w.roundTrip-clockError
	if c.o.NoRenew && !hasFullLease && !w.faulty {
		w.t.Errorf("%v has only %v of its lease", c, time.Until(held.Until()))
	}
	if mayHandOff := c.exclusive() && !c.o.Confirm; got.Room > 0 && !mayHandOff {
		w.t.Errorf("%v has a claim that reserves fences for a turn", c)
	}
	mayOmitNote := got.Owner.Note == "" && c.exclusive() && !c.o.Confirm && w.store.Features().FIFO
	if (got.Owner.Note != c.o.Note && !mayOmitNote) || held.Owner().Note != got.Owner.Note {
		w.t.Errorf("%v has the note %q, and %q in the store", c, held.Owner().Note, got.Owner.Note)
	}
}

// checkLease checks that the hold has lasted as long as its options allow, and no longer.
func (w *world) checkLease(c *call, held *redlatch.Held) {
	age := time.Since(c.end)
	pastMaxHold := c.o.MaxHold > 0 && age >= c.o.MaxHold
	pastLease := c.o.NoRenew && age >= w.claimOf(c).TTL // no hold ends shortly before its lease
	if mustEnd := pastMaxHold || pastLease; held.Valid() == mustEnd && (mustEnd || !w.faulty) {
		w.t.Errorf("%v after a hold of %v: Valid() = %t, cause %v", c, age, held.Valid(), context.Cause(held.Context()))
	}
}

func (w *world) checkRelease(c *call, held *redlatch.Held, wasValid bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.holders, c)
	if held.Context().Err() == nil {
		w.t.Errorf("%v is still running after its release", c)
	}
	lost, unavailable := errors.Is(err, redlatch.ErrLost), errors.Is(err, redlatch.ErrUnavailable)
	switch {
	case !wasValid && !lost && !c.abandons:
		w.t.Errorf("%v was lost, but its release returned %v", c, err)
	case wasValid && err != nil && !(w.faulty && (lost || unavailable)):
		w.t.Errorf("%v: release: %v", c, err)
	}
	longest := max(2*w.roundTrip, withdrawalTime+w.roundTrip) // a renewal can be in flight
	if w.faulty {
		longest = 2*lease.CallTimeout + withdrawalTime
	}
	if took := time.Since(c.released); took > longest {
		w.t.Errorf("%v took %v to release", c, took)
	}
}

// checkSeals checks that no hold began during the seal or the minimum time of an exclusive one, and
// that a call which fails on a seal did not wait for it.
func (w *world) checkSeals() {
	for i, sealer := range w.holds {
		if !sealer.exclusive() || !sealer.sealedUntil.After(sealer.released) {
			continue
		}
		if i+1 < len(w.holds) && w.holds[i+1].end.Add(clockError).Before(sealer.sealedUntil) {
			w.t.Errorf("%v began %v before the end of a seal", w.holds[i+1], sealer.sealedUntil.Sub(w.holds[i+1].end))
		}
		for _, c := range w.calls {
			waited := earliest(c.end, sealer.sealedUntil).Sub(latest(c.start, sealer.released))
			late := waited - 3*w.roundTrip - withdrawalTime
			if c.o.OnSeal != lease.SealFail || w.faulty || late <= 0 {
				continue
			}
			if n := c.process.network; late > n.pollPause() || !n.polledBetween(c.start, c.end) {
				w.t.Errorf("%v waited for a seal for %v", c, waited)
			}
		}
	}
}

// checkNoIdleWait checks that the lock is not left unused while a call waits for it.
func (w *world) checkNoIdleWait() {
	var free time.Time // the end of all earlier holds and seals
	check := func(until time.Time) {
		var longestWait time.Duration
		gaveUp := 0 // each such call can waste a grant
		for _, c := range w.calls {
			from, to := latest(c.start, free), earliest(c.end, until)
			if n := c.process.network; to.After(from) && n.polledBetween(from, to) {
				from = from.Add(n.pollPause())
			}
			longestWait = max(longestWait, to.Sub(from))
			if c.err != nil && c.start.Before(until) && c.end.After(free.Add(-w.roundTrip)) {
				gaveUp++
			}
		}
		if longestWait > time.Duration(4+gaveUp)*w.roundTrip {
			w.t.Errorf("a call waited for %v while the lock was free, until %v", longestWait, until)
		}
	}
	for _, h := range w.holds {
		if h.end.After(free) {
			check(h.end)
		}
		free = latest(free, h.released, h.sealedUntil)
	}
	check(time.Now())
}

// checkOrder checks that no process is passed over without limit. A call that is alone in its process
// follows at most one turn of later calls for each call that preceded it, unless it polls.
func (w *world) checkOrder() {
	for _, c := range w.calls {
		preceded, isAlone := 0, true
		for _, other := range w.calls {
			arrivedBefore := !other.start.After(c.start.Add(w.roundTrip))
			if other != c && arrivedBefore && !latest(other.end, other.released).Before(c.start.Add(-turnLength-w.roundTrip)) {
				preceded++
				isAlone = isAlone && (other.process != c.process || c.process.callers == 1)
			}
		}
		if !isAlone || c.process.network.polledBetween(c.start, c.end) {
			continue
		}
		if turns := w.turnsThatPassed(c); turns > preceded {
			w.t.Errorf("%v was passed over for %d turns, although only %d calls preceded it", c, turns, preceded)
		}
	}
}

func (w *world) turnsThatPassed(c *call) (turns int) {
	var turnEnd time.Time
	for _, h := range w.holds {
		passed := h.start.After(c.start.Add(w.roundTrip)) && h.end.Before(c.end.Add(-2*w.roundTrip-withdrawalTime))
		if passed && h.end.After(turnEnd) {
			turns, turnEnd = turns+1, h.end.Add(turnLength)
		}
	}
	return turns
}

// checkNothingRemains checks the store and the Lockers after the last call has returned.
func (w *world) checkNothingRemains() {
	settled := 2 * w.roundTrip // a join or a renewal can precede the withdrawal
	if w.faulty {
		for _, p := range w.processes {
			p.network.set(false, false)
		}
		settled = redlatch.DefaultTTL/3 + lease.CallTimeout + longestDelay // a renewal can hang, and then the withdrawal
	}
	time.Sleep(settled)
	synctest.Wait()
	for _, e := range must(w.store.Inspect(w.t.Context(), "x")).Claims {
		if !slices.ContainsFunc(w.holds, func(c *call) bool { return c.abandons && e.HasFence(c.fence) }) {
			w.t.Errorf("a claim of %s from %v ago remains", e.Owner.Name, time.Since(e.Joined))
		}
	}
	time.Sleep(abandonedJoinMemory + ms)
	for _, p := range w.processes {
		if n := p.locks.Entries(); n > 0 {
			w.t.Errorf("%d local queues or other entries remain", n)
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		if err := p.locks.Shutdown(ctx); err != nil {
			w.t.Error(err)
		}
		cancel()
		if waiting, holding := p.waiting.Load(), p.holding.Load(); waiting != 0 || holding != 0 {
			w.t.Errorf("the events leave %d calls waiting and %d holding", waiting, holding)
		}
	}
}

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
func latest(times ...time.Time) time.Time   { return slices.MaxFunc(times, time.Time.Compare) }
