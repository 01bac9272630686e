package renewal

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// Holder receives the events of one held lease. All methods except Explain may call the Scheduler.
type Holder interface {
	// Explain returns why a claim is gone, given the store's response and the seal of a break
	// notice, if one was received.
	Explain(st lease.Standing, notice *lease.Seal) lease.Loss

	// Lost reports the end of the lease. It may be called more than once and must not block.
	Lost(lease.Loss)

	// Renewed reports an acknowledged renewal and how much trusted time remained before it.
	Renewed(slack time.Duration)

	// Late reports that less than a third of the lease remains. It must not block.
	Late(slack time.Duration, err error)
}

// Entry is a claim that a Scheduler renews. The exported fields must not change once it is added.
type Entry struct {
	Name   string
	ID     string
	Ticket uint64
	Owner  *lease.Owner
	Holder Holder // nil for a waiting claim

	// The remaining fields are guarded by Scheduler.mu.

	keeper lease.Keeper
	notice *lease.Seal // from a notice that the claim was broken

	stopped      bool
	queued       bool // in a backlog
	pinned       bool // not transferable: a notice put it in doubt, or its holder extended it
	reportedLate bool // since the last acknowledged renewal

	inFlight int32        // renewals
	waiters  *callWaiters // nil unless a caller waits for them

	confirmAt lease.Instant // if not 0, the latest time for the next renewal
	notBefore lease.Instant // the earliest time for it, after a backdated response
	due       lease.Instant // heap key
	index     int           // in the heap, or -1
}

// callWaiters are the callers that wait for an entry's renewals in flight. Most entries never have
// any, so they are allocated on demand.
type callWaiters struct {
	idle     chan lease.Loss           // closed when inFlight reaches 0; see Scheduler.Stop
	explicit []context.CancelCauseFunc // of the Scheduler.Renew calls in flight
}

// Token returns the claim's token.
func (e *Entry) Token() lease.Token { return lease.Token{ID: e.ID, Ticket: e.Ticket, Owner: *e.Owner} }

// ref returns the argument for a renewal. Scheduler.mu must be held.
func (e *Entry) ref(ttl time.Duration) driver.Ref {
	ref := driver.Ref{Name: e.Name, Token: e.Token(), TTL: ttl}
	if e.Holder != nil {
		ref.Proof = e.keeper.Proof()
	}
	return ref
}

// ended reports whether no further renewal may be sent.
func (e *Entry) ended() bool { return e.stopped || e.keeper.Lost() != nil }

// renewAt returns when to send the next renewal. The time is rounded down so that renewals share
// batches, by much less than the delay before a retry.
func (e *Entry) renewAt(order lease.Order) lease.Instant {
	if order.Renew == lease.Never || e.queued {
		return lease.Never
	}
	const maxEarly = 200 * time.Millisecond
	early := min(e.keeper.TTL()/50, maxEarly) // at most 2% of the TTL
	at := order.Renew.Add(-early)
	at = max(at-at%lease.Instant(early/2), e.notBefore)
	if e.confirmAt != 0 {
		return min(e.confirmAt, at)
	}
	return at
}

// gone applies a renewal's response that the store no longer has the hold. Call it before
// callReturned, so that a release that waits for the renewal learns of the loss.
func (e *Entry) gone(st lease.Standing, now lease.Instant) lease.Order {
	loss := e.Holder.Explain(st, e.notice)
	loss.At = now
	mayHaveExpired := now >= e.keeper.Until()
	if e.stopped && !mayHaveExpired {
		select {
		case e.waiters.idle <- loss:
		default: // another renewal has reported it
		}
	}
	return e.keeper.Gone(now, loss)
}

// callReturned records that one renewal is no longer in flight.
func (e *Entry) callReturned() {
	e.inFlight--
	if e.inFlight == 0 && e.waiters != nil {
		close(e.waiters.idle)
		e.waiters = nil
	}
}

// awaitCalls returns the entry's waiters. A renewal must be in flight.
func (e *Entry) awaitCalls() *callWaiters {
	if e.waiters == nil {
		e.waiters = &callWaiters{idle: make(chan lease.Loss, 1)}
	}
	return e.waiters
}

// dueHeap orders entries by their next deadline.
type dueHeap []*Entry

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].due < h[j].due }

func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *dueHeap) Push(x any) {
	e := x.(*Entry)
	e.index = len(*h)
	*h = append(*h, e)
}

func (h *dueHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	e.index = -1
	return e
}
