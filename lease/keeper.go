package lease

import (
	"fmt"
	"time"
)

// Terms are the conditions of one hold.
type Terms struct {
	TTL        time.Duration
	StopMargin time.Duration // notify the holder this long before trust ends
	MaxHold    time.Duration // the longest hold; 0 is no limit
	Drift      time.Duration // allowance for clock drift, in addition to [Drift]
	NoRenew    bool
	Seals      bool // the release may leave a seal, so MaxHold does not limit the lease
	Shared     bool // a read lock or a permit, which has no [Proof]
}

// Drift returns how much a holder subtracts from a lease of ttl because its clock and the store's
// run at different rates: 1% plus 2 ms. It does not cover clock steps.
func Drift(ttl time.Duration) time.Duration { return ttl/100 + 2*time.Millisecond }

// Keeper tracks the lease of one hold. It receives timed events and returns an [Order]: when to
// renew, how long to trust the lease, and whether the hold is lost.
//
// Trust starts when the latest acknowledged call was sent, because the store cannot have started
// the lease earlier. It never starts from a response, which may have been delayed, or from an
// unacknowledged call, which would let a partitioned holder overlap with the next one.
//
// Trust never shrinks. Stores never shorten a lease, so a late or reordered response is harmless.
type Keeper struct {
	terms Terms
	start Instant // when the hold began
	acked Instant // when the latest acknowledged call was sent
	until Instant // when trust ends
	lasts Instant // when the acknowledged lease expires
	ends  Instant // when the lease expires if every call sent was applied
	next  Instant // the next renewal
	plan  Instant // next, ignoring retries

	cause error // of the latest failed call
	loss  *Loss

	busy    bool // a renewal is in flight
	failing bool // a call has failed since the latest acknowledged one
	done    bool
}

// Order lists the next actions for a Keeper's caller.
type Order struct {
	Renew Instant // when to send a renewal, or Never
	Stop  Instant // when to stop the holder, unless a renewal succeeds first
	Until Instant // when trust ends
	Lost  *Loss   // not nil if the hold is lost
}

// Keep returns a Keeper for a lease acquired by a call sent at sentAt. A lease shorter than the TTL
// is renewed correspondingly sooner.
func Keep(t Terms, sentAt Instant, lease time.Duration) *Keeper {
	k := &Keeper{terms: t, start: sentAt, acked: sentAt, until: sentAt, plan: sentAt}
	k.trust(sentAt, lease)
	return k
}

// Began records that the hold began at now, which may be later than its lease. MaxHold counts from
// then.
func (k *Keeper) Began(now Instant) { k.start = now }

// Spread advances the schedule of renewals by the given fraction, from 0 to 1, of the first one's
// delay. Random fractions spread out the renewals of locks that were acquired together.
//
// The first renewal keeps at least a tenth of its delay. A short hold therefore ends without a
// renewal, for which its release would have to wait.
func (k *Keeper) Spread(share float64) {
	delay := k.next.Sub(k.acked)
	k.plan = k.next - Instant(share*float64(delay))
	k.next = max(k.plan, k.acked.Add(delay/10))
}

// Sufficient reports whether a lease that started at sentAt can be used at now without confirmation.
// More than StopMargin must remain. If the lease is shorter than the TTL, half of it must remain
// and renewal must be enabled.
func (t Terms) Sufficient(sentAt Instant, lease time.Duration, now Instant) bool {
	left := sentAt.Add(t.usable(lease)).Sub(now)
	if lease < t.TTL && (t.NoRenew || left < lease/2) {
		return false
	}
	return left > 0 && left > t.StopMargin
}

// overtime is how long a lease outlasts MaxHold and StopMargin, so that the holder can stop. Half
// of it is enough to omit a renewal.
const overtime = time.Second

// LongestTTL returns the TTL, or the shorter lease that suffices for MaxHold. Stores never shorten
// a lease, so a longer one would block the waiters of a hung holder.
func (t Terms) LongestTTL() time.Duration {
	if t.MaxHold == 0 || t.MaxHold >= t.TTL || t.Seals {
		return t.TTL
	}
	needed := t.MaxHold + t.StopMargin + overtime + t.Drift
	needed += Drift(needed + Drift(needed))
	return min(t.TTL, max(needed, 2*t.StopMargin))
}

func (t Terms) usable(lease time.Duration) time.Duration { return lease - Drift(lease) - t.Drift }

// Asked records a call that may extend the lease by ttl, even if it gets no response.
func (k *Keeper) Asked(now Instant, ttl time.Duration) {
	k.ends = max(k.ends, now.Add(ttl+Drift(ttl)))
}

// Sent records that a renewal was sent.
func (k *Keeper) Sent(now Instant) Order {
	k.Asked(now, k.terms.TTL)
	k.busy = true
	return k.Tick(now)
}

// Renewed records that the call sent at sent was acknowledged with the given lease.
func (k *Keeper) Renewed(now, sent Instant, lease time.Duration) Order {
	k.busy = false
	if o := k.Tick(now); o.Lost != nil || k.done {
		return o // a late response cannot revive the hold
	}
	k.trust(sent, lease)
	return k.Tick(now)
}

// Failed records that the renewal sent at sent had no conclusive result. It is retried until trust
// ends.
func (k *Keeper) Failed(now, sent Instant, cause error) Order {
	k.busy = false
	if sent < k.acked {
		return k.Tick(now) // a later one was acknowledged
	}
	k.failing, k.cause = true, cause
	pause := min(max(k.terms.TTL/retriesPerLease, shortestInterval), time.Second)
	k.next = now.Add(pause)
	return k.Tick(now)
}

// Gone records that the store no longer has the hold.
func (k *Keeper) Gone(now Instant, why Loss) Order {
	k.busy = false
	if o := k.Tick(now); o.Lost != nil || k.done {
		return o
	}
	why.At = now
	k.loss = &why
	return k.order()
}

// Raise sets the TTL of future renewals. It does not change the current trust.
func (k *Keeper) Raise(ttl time.Duration) { k.terms.TTL = ttl }

// Next returns a Keeper that continues the lease after a local handoff. It returns nil if a renewal
// is due, in flight or failing, or if too little time remains for the new terms.
func (k *Keeper) Next(t Terms, now Instant) *Keeper {
	if k.Tick(now).Lost != nil || k.done || k.busy || k.failing || now >= k.next {
		return nil
	}
	next := *k
	next.terms, next.start = t, now
	if next.Tick(now).Lost != nil {
		return nil
	}
	return &next
}

// Released records the release, which ends renewals.
func (k *Keeper) Released() { k.done = true }

// Tick advances the Keeper to now.
func (k *Keeper) Tick(now Instant) Order {
	if k.loss != nil || k.done {
		return k.order()
	}
	switch {
	case now >= k.maxHold() && k.maxHold() <= k.stop(): // report whichever limit was reached first
		k.loss = &Loss{Why: HeldTooLong, At: now, After: k.terms.MaxHold}
	case now >= k.stop() && k.failing:
		k.loss = &Loss{Why: Unreachable, At: now, After: now.Sub(k.acked), Cause: k.cause}
	case now >= k.stop():
		k.loss = &Loss{Why: Expired, At: now, After: now.Sub(k.start)}
	}
	return k.order()
}

// Late reports whether less than a third of the latest acknowledged lease remains. A timely renewal
// completes with two thirds remaining, or about half after one retry.
func (k *Keeper) Late(now Instant) bool {
	if k.terms.NoRenew || k.loss != nil || k.done || k.coversMaxHold() {
		return false
	}
	return k.stop().Sub(now) < k.stop().Sub(k.acked)/3
}

// Until returns when trust ends.
func (k *Keeper) Until() Instant { return k.until }

// Proof describes the lease that a store has acknowledged for an exclusive hold. A store that has lost
// the hold in a restart may write it again until Expires. The zero value does not permit that.
type Proof struct {
	Acked   Instant // when the latest acknowledged call was sent
	Expires Instant // when the lease expires, counted from the sending of its call
	NoRenew bool
}

// Proof returns the hold's Proof.
func (k *Keeper) Proof() Proof {
	if k.terms.Shared {
		return Proof{}
	}
	return Proof{Acked: k.acked, Expires: k.lasts, NoRenew: k.terms.NoRenew}
}

// Ends returns when the lease expires in the store at the latest, even if unacknowledged calls were
// applied. A release need not be retried after that.
func (k *Keeper) Ends() Instant { return max(k.ends, k.until.Add(Drift(k.terms.TTL))) }

// Start returns when the hold began: the time passed to [Keeper.Began], or else to [Keep].
func (k *Keeper) Start() Instant { return k.start }

// TTL returns the lease length that renewals request.
func (k *Keeper) TTL() time.Duration { return k.terms.TTL }

// Terms returns the hold's terms, with the current TTL.
func (k *Keeper) Terms() Terms { return k.terms }

// Lost returns how the hold was lost, or nil.
func (k *Keeper) Lost() *Loss { return k.loss }

func (k *Keeper) order() Order {
	o := Order{Renew: k.renewal(), Stop: min(k.stop(), k.maxHold()), Until: k.until, Lost: k.loss}
	if k.busy || k.done || k.loss != nil || k.terms.NoRenew {
		o.Renew = Never
	}
	if k.done || k.loss != nil {
		o.Stop = Never
	}
	return o
}

// renewal returns the time of the next renewal. The last one is advanced so that its lease ends
// shortly after MaxHold.
func (k *Keeper) renewal() Instant {
	end := k.maxHold()
	switch {
	case end == Never, k.terms.Seals:
		return k.next
	case k.coversMaxHold():
		return Never
	}
	last := end.Add(overtime + k.terms.StopMargin - k.terms.usable(k.terms.TTL))
	if k.failing || last.Sub(k.acked) <= overtime/2 { // a retry, or the store granted a shorter lease
		return k.next
	}
	return min(k.next, last)
}

// coversMaxHold reports whether the lease needs no further renewal.
func (k *Keeper) coversMaxHold() bool { return k.stop().Add(-overtime/2) >= k.maxHold() }

// trust records a lease that starts at sentAt, and schedules the next renewal after a third of its
// usable time, which leaves room for two retries. The schedule keeps its original phase, so holds
// that were renewed together, after a stall or to share a call, spread out again.
func (k *Keeper) trust(sentAt Instant, lease time.Duration) {
	usable := k.terms.usable(lease)
	k.until = max(k.until, sentAt.Add(usable))
	k.lasts = max(k.lasts, sentAt.Add(lease))
	if sentAt < k.acked {
		return // a reordered response does not change the schedule
	}
	k.acked, k.failing = sentAt, false
	third := max(usable-k.terms.StopMargin, 0) / 3
	k.next = sentAt.Add(third)
	earlyTolerance := third / 10 // a renewal that is earlier than this starts a new schedule
	if late := sentAt.Sub(k.plan); late > -earlyTolerance && third > 0 {
		k.next = k.next.Add(-(late % third))
	}
	k.plan = k.next
}

func (k *Keeper) stop() Instant { return k.until.Add(-k.terms.StopMargin) }

func (k *Keeper) maxHold() Instant {
	if k.terms.MaxHold == 0 {
		return Never
	}
	if end := k.start.Add(k.terms.MaxHold); end > k.start {
		return end
	}
	return Never // overflow
}

// Why is the reason for a loss.
type Why uint8

const (
	Expired     Why = iota // the lease expired because renewal was disabled or the process was paused
	Unreachable            // the lease expired while the store did not respond
	Taken                  // the store reports another holder
	Vanished               // the lock was deleted, evicted, or lost in a restart or failover
	Broken                 // an operator broke it
	HeldTooLong            // MaxHold was reached
	Unsealed               // the hold was valid, but its release arrived too late to apply a seal or HoldAtLeast
)

// Loss describes how a hold ended without a release. It does not imply that the work can be
// repeated: part of it may be done, and another holder may be running.
type Loss struct {
	Why    Why
	At     Instant
	After  time.Duration // Expired, HeldTooLong: the hold's duration; Unreachable, Unsealed: the time without a response
	By     string        // Taken: the holder; Broken: who broke it
	Reason string        // Broken: the given reason; Vanished: the likely causes, if not the usual ones
	Cause  error         // Unreachable, Unsealed: the error of the latest renewal or release

	// Evicted means that eviction is the likely cause of a lock that is Vanished or Taken.
	Evicted bool
}

func (l *Loss) String() string {
	if l.Evicted {
		return l.describe() + "; it was probably evicted, because the server evicts keys when its memory is full"
	}
	return l.describe()
}

func (l *Loss) describe() string {
	switch l.Why {
	case Expired:
		return fmt.Sprintf("the lease expired without a renewal, %v after the lock was acquired", l.After.Round(time.Millisecond))
	case Unreachable:
		return fmt.Sprintf("no renewal for %v: %v", l.After.Round(time.Millisecond), l.Cause)
	case Taken:
		return "taken by " + Printable(l.By)
	case Broken:
		if l.Reason == "" {
			return "broken by " + Printable(l.By)
		}
		return fmt.Sprintf("broken by %s: %s", Printable(l.By), Printable(l.Reason))
	case Unsealed:
		return fmt.Sprintf("it was gone when its release arrived after %v, so it is not sealed: %v", l.After.Round(time.Millisecond), l.Cause)
	case HeldTooLong:
		return fmt.Sprintf("reached the maximum hold time of %v", l.After)
	}
	if l.Reason != "" {
		return l.Reason
	}
	if l.Evicted {
		return "the store no longer has it"
	}
	return "the store no longer has it (deleted, evicted, or lost in a restart or failover)"
}
