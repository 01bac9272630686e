package redlatch

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// localQueues orders the goroutines of one Locker that want the same exclusive lock. The first one
// sends its own claim to the store. Later ones wait in a localQueue, and one sharedClaim represents
// them in the store. Each grant to that claim starts a turn; see handoff.go.
//
// A queue with waiters always has a claim in the store, even while one of its goroutines holds the
// lock. Other processes therefore get the lock in arrival order, not only when this one is idle.
type localQueues struct {
	mu  sync.Mutex
	all queueIndex
}

// localQueue exists while a goroutine holds or wants its lock. Its mutable fields are guarded by
// localQueues.mu. The methods that lock that mutex themselves accept a nil receiver.
type localQueue struct {
	queues *localQueues
	key    queueKey

	users int   // direct acquisitions in progress, plus unreleased holds
	hold  *hold // the current holder, if it is local

	// A queue for requests with a Note or Labels is a child of the queue for requests without.
	parent   *localQueue
	children int

	*contention // nil until needed, because most locks are never contended
}

// contention is the part of a localQueue that only contended locks need.
type contention struct {
	waiters list.List    // of *waiter
	claim   *sharedClaim // not nil while there are waiters
	linger  *time.Timer  // withdraws a claim that has no waiters

	last     lease.Standing // the latest response to a waiting claim since the last local grant
	seenBusy lease.Instant  // when the lock was last known to be in use

	shortHolds  int // consecutive holds shorter than turnTime, including those of children
	lastRelease lease.Instant
}

// waiter is a goroutine in a localQueue.
type waiter struct {
	request

	queue   *localQueue
	element *list.Element // nil once it has been dequeued
	result  chan result   // buffered
}

type result struct {
	held *Held
	err  error
}

// canQueueLocally reports whether the request can use a claim that was made for others. It cannot
// if it needs the store's own prompt response, or counts attempts or waiters. Nor can it in a store
// without a queue, where one claim for many goroutines would lose to other processes' many claims.
func (r *request) canQueueLocally() bool {
	o := &r.o
	if !r.l.features.FIFO || r.noWait || o.mode() != lease.Exclusive || o.OnSeal != lease.SealWait ||
		r.l.cfg.MaxWaiters > 0 || o.NoRenew || o.Confirm || o.HoldAtLeast > 0 || o.MaxAttempts > 0 ||
		o.MaxWait > 0 && o.MaxWait < minCallTimeout {
		return false
	}
	end, ok := r.caller.Deadline()
	return !ok || time.Until(end) >= minCallTimeout
}

// enter returns the request's queue, if it can use one, and its waiter, if it is not the first.
func (qs *localQueues) enter(r *request) (*localQueue, *waiter) {
	if !r.canQueueLocally() {
		return nil, nil
	}
	key := queueKey{r.name, r.ownerKey, r.o.TTL, r.o.StopMargin, r.o.RetryFor}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if q := qs.all.find(key); q != nil {
		return q, q.enqueue(r)
	}
	var parent *localQueue
	if key.owner != "" {
		plain := key
		plain.owner = ""
		if parent = qs.all.find(plain); parent == nil {
			parent = qs.create(plain)
		}
		if parent.isHot(r.start) && r.l.ownerErr == nil {
			r.owner, r.ownerKey = &r.l.cfg.Owner, "" // mutant: handoff-note
			return parent, parent.enqueue(r)
		}
		parent.children++
	}
	q := qs.create(key)
	q.users, q.parent = 1, parent
	return q, nil
}

// omitsOwner reports whether enter would omit the request's Note and Labels whatever their values.
// They then need not be encoded, which costs more than a handoff.
func (qs *localQueues) omitsOwner(r *request) bool {
	if !r.canQueueLocally() { // mutant: own-claim-keeps-note
		return false
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all.find(queueKey{r.name, "", r.o.TTL, r.o.StopMargin, r.o.RetryFor})
	return q != nil && q.children == 0 && q.isHot(r.start)
}

func (qs *localQueues) create(key queueKey) *localQueue {
	q := &localQueue{queues: qs, key: key}
	qs.all.add(q)
	return q
}

func (q *localQueue) markContended() {
	if q.contention == nil {
		q.contention = new(contention)
	}
}

func (q *localQueue) enqueue(r *request) *waiter {
	q.markContended()
	w := &waiter{request: *r, queue: q, result: make(chan result, 1)}
	w.element = q.waiters.PushBack(w)
	if q.claim == nil {
		claim := q.newClaim()
		w.l.calls.Go(func() { q.run(claim) }) // safe during Close: the waiter's call is counted
	}
	return w
}

func (q *localQueue) front() *waiter { return q.waiters.Front().Value.(*waiter) }

// serve dequeues the first waiter and wakes it with r.
func (q *localQueue) serve(r result) {
	w := q.front()
	q.waiters.Remove(w.element)
	w.element = nil
	w.result <- r
}

// acquired records that a direct acquisition succeeded.
func (q *localQueue) acquired(h *hold) {
	if q == nil {
		return
	}
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	q.hold = h
	if q.contention != nil {
		q.last = lease.Standing{}
	}
}

// leave records that h was released or, if h is nil, that a direct acquisition failed.
func (q *localQueue) leave(h *hold) {
	if q == nil {
		return
	}
	q.queues.mu.Lock()
	defer q.queues.mu.Unlock()
	q.users--
	if q.hold == h {
		q.hold = nil
	}
	if h != nil && q.contention != nil {
		q.seenBusy = elapsed.Now()
	}
	q.deleteIfUnused()
}

func (q *localQueue) deleteIfUnused() {
	if q.users > 0 || q.children > 0 || q.contention != nil && q.claim != nil {
		return
	}
	if q.contention != nil && q.linger != nil {
		q.linger.Stop()
	}
	q.queues.all.remove(q)
	if q.parent != nil {
		q.parent.children--
		q.parent.deleteIfUnused()
	}
}

func (q *localQueue) heldLocally() bool { return q.hold != nil && q.hold.lostError() == nil }

// standing estimates the standing of a waiter that is behind the given number of local waiters.
func (q *localQueue) standing(ahead int) lease.Standing {
	st := q.last
	if q.heldLocally() {
		now := elapsed.Now()
		st = lease.Standing{Asked: now, Holder: q.hold.holder(), Left: max(q.hold.lease().Until().Sub(now), 0)}
	}
	st.State, st.Ahead = lease.Waiting, max(st.Ahead, 1)+ahead
	return st
}

// wait blocks until the waiter is served, its context or MaxWait ends, or the Locker closes.
func (w *waiter) wait() (*Held, error) {
	if w.l.cfg.Observer.Waiting != nil {
		w.announce()
	}
	ctx, stop := w.withMaxWait(w.caller)
	defer stop()
	if delay, ok := finalPollDelay(ctx, 0); ok {
		defer time.AfterFunc(delay, w.queue.pollNow).Stop()
	}
	var r result
	select {
	case r = <-w.result:
	case <-ctx.Done():
		r = w.cancel(context.Cause(ctx))
	case <-w.closing().Done():
		r = w.cancel(ErrClosed)
	}
	return r.held, r.err
}

// announce sends the Waiting event. If the Observer panics, the waiter leaves the queue.
func (w *waiter) announce() {
	q := w.queue
	q.queues.mu.Lock()
	st := q.standing(max(q.waiters.Len()-1, 0))
	q.queues.mu.Unlock()

	returned := false
	defer func() {
		if !returned {
			w.cancel(context.Canceled).held.discard()
		}
	}()
	w.reportWaiting(st)
	returned = true
}

// cancel dequeues the waiter and returns its error, or its result if it has just been served. The
// last waiter withdraws the shared claim.
func (w *waiter) cancel(cause error) result {
	q := w.queue
	q.queues.mu.Lock()
	if w.element == nil {
		q.queues.mu.Unlock()
		return <-w.result
	}
	q.waiters.Remove(w.element)
	p := progress{failure: q.claim.failure, waiting: true}
	if q.knownBusy(w.start) {
		p.last = q.standing(q.waiters.Len())
	}
	withdrawn := q.withdrawIfUnneeded()
	q.queues.mu.Unlock()
	awaitWithdrawal(withdrawn)
	return result{err: w.waitError(p, cause)}
}

// knownBusy reports whether a wait that began at start was spent behind other holders, as opposed
// to waiting for an unresponsive store. Each turn sends a new claim, so a wait on a healthy store
// can end while that claim is in flight.
func (q *localQueue) knownBusy(start lease.Instant) bool {
	if q.heldLocally() || q.claim.last.State == lease.Waiting {
		return true
	}
	return q.seenBusy >= start && elapsed.Now().Sub(q.seenBusy) < time.Second // mutant: contention-is-held
}
