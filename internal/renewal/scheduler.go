// Package renewal keeps leases alive and reports when they are lost.
//
// A [Scheduler] orders its entries in a heap by their next deadline and serves all of them with one
// timer. Renewals that are due are sent in batches, with one goroutine per batch in flight, so a
// held lock costs no goroutine, timer or connection. [lease.Keeper] decides when to renew and how
// long to trust a lease; this package supplies the clock and the I/O.
package renewal

import (
	"container/heap"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// maxSleep limits the timer, because timers do not advance while the machine is suspended.
const maxSleep = time.Second

// Scheduler renews claims in one store. It is safe for concurrent use.
type Scheduler struct {
	Latency Latency // also recorded by acquisitions

	ctx         context.Context
	store       driver.Store
	minTTL      time.Duration
	unsubscribe func()
	work        sync.WaitGroup

	mu       sync.Mutex
	due      dueHeap
	backlogs map[time.Duration]*backlog // by renewal timeout
	held     map[*Entry]struct{}        // entries that have a Holder and are not stopped
	timer    *time.Timer
	firesAt  lease.Instant // lease.Never if the timer is not running
	closed   bool
}

// New returns a Scheduler that is subscribed to the store's notices. The checks that notices
// trigger are retried until ctx is done, so cancel ctx before calling Close.
func New(ctx context.Context, store driver.Store) *Scheduler {
	s := &Scheduler{
		ctx: ctx, store: store, minTTL: store.Features().MinTTL, firesAt: lease.Never,
		backlogs: make(map[time.Duration]*backlog), held: make(map[*Entry]struct{}),
	}
	s.unsubscribe = store.Notify(s.onNotice)
	return s
}

// Close stops the timer and waits for the calls in flight.
func (s *Scheduler) Close() {
	s.unsubscribe()
	s.mu.Lock()
	s.closed = true
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.work.Wait()
}

// Add starts renewing e, whose current lease has the given start and length.
func (s *Scheduler) Add(e *Entry, terms lease.Terms, from lease.Instant, length time.Duration) {
	now := elapsed.Now()
	e.keeper, e.index = *lease.Keep(terms, from, length), -1
	e.keeper.Began(now)

	s.mu.Lock()
	if e.Holder != nil {
		s.held[e] = struct{}{}
	}
	if len(s.held) > batchSize { // avoid renewing in one burst what was acquired in one
		e.keeper.Spread(rand.Float64())
	}
	lost := s.schedule(e, e.keeper.Tick(now))
	s.armTimer()
	s.mu.Unlock()

	if lost { // the process was paused after it accepted the grant
		notifyLost(e)
	}
}

// Transfer stops e and continues its lease as next, which is first renewed no later than confirmAt.
// It does nothing and returns false if the lease is in doubt or a renewal is due or in flight.
func (s *Scheduler) Transfer(e, next *Entry, terms lease.Terms, now, confirmAt lease.Instant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.stopped || e.inFlight > 0 || e.pinned {
		return false
	}
	keeper := e.keeper.Next(terms, now)
	if keeper == nil {
		return false
	}
	next.keeper, next.index, next.confirmAt = *keeper, -1, confirmAt
	s.remove(e)
	s.held[next] = struct{}{}
	s.schedule(next, next.keeper.Tick(now))
	s.armTimer()
	return true
}

// Stop ends the renewals of e and reports whether its lease was still trusted. If a renewal is in
// flight, idle is closed when it returns, within one renewal timeout. Otherwise idle is nil.
//
// If that renewal finds the hold gone before its lease has ended, the loss is sent on idle instead
// of being reported to the Holder.
func (s *Scheduler) Stop(e *Entry) (trusted bool, idle <-chan lease.Loss) {
	s.mu.Lock()
	now := elapsed.Now()
	order := e.keeper.Tick(now)
	s.remove(e)
	if e.inFlight > 0 {
		waiters := e.awaitCalls()
		for _, cancel := range waiters.explicit {
			cancel(ErrStopped)
		}
		idle = waiters.idle
	}
	s.mu.Unlock()

	if order.Lost != nil {
		notifyLost(e)
	}
	return order.Lost == nil && now < order.Until, idle
}

func (s *Scheduler) remove(e *Entry) {
	e.keeper.Released()
	e.stopped = true
	delete(s.held, e)
	if e.index >= 0 {
		heap.Remove(&s.due, e.index)
	}
}

// Check compares e's lease with the clock, without waiting for the timer. If the lease is lost, the
// Holder has been notified by the time Check returns.
func (s *Scheduler) Check(e *Entry) {
	s.mu.Lock()
	lost := s.schedule(e, e.keeper.Tick(elapsed.Now()))
	s.mu.Unlock()
	if lost {
		notifyLost(e)
	}
}

// Snapshot returns a copy of the state of e's lease.
func (s *Scheduler) Snapshot(e *Entry) lease.Keeper {
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.keeper
}

// Holders returns the Holder of every entry that has not been stopped, including lost ones.
func (s *Scheduler) Holders() []Holder {
	s.mu.Lock()
	defer s.mu.Unlock()
	holders := make([]Holder, 0, len(s.held))
	for e := range s.held {
		holders = append(holders, e.Holder)
	}
	return holders
}

// schedule moves e to its place in the heap and reports whether its lease is lost.
func (s *Scheduler) schedule(e *Entry, order lease.Order) (lost bool) {
	e.due = min(order.Stop, e.renewAt(order))
	switch {
	case e.due == lease.Never && e.index >= 0:
		heap.Remove(&s.due, e.index)
	case e.due == lease.Never:
	case e.index >= 0:
		heap.Fix(&s.due, e.index)
	default:
		heap.Push(&s.due, e)
	}
	return order.Lost != nil
}

// armTimer makes the timer fire no later than the next deadline. It never postpones the timer: a
// spurious wakeup costs less than a reset for every short hold.
func (s *Scheduler) armTimer() {
	if len(s.due) == 0 || s.due[0].due >= s.firesAt || s.closed {
		return
	}
	now := elapsed.Now()
	sleep := min(s.due[0].due.Sub(now), maxSleep)
	if now.Add(sleep) >= s.firesAt {
		return
	}
	s.firesAt = now.Add(sleep)
	if s.timer == nil {
		s.timer = time.AfterFunc(sleep, s.onTimer)
		return
	}
	s.timer.Reset(sleep)
}

func (s *Scheduler) onTimer() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.work.Add(1)
	defer s.work.Done()
	s.firesAt = lease.Never
	lost := s.runDue(elapsed.Now())
	s.mu.Unlock()

	notifyLost(lost...)
}

// runDue sends the renewals that are due and returns the entries whose leases have ended.
func (s *Scheduler) runDue(now lease.Instant) (lost []*Entry) {
	for len(s.due) > 0 && s.due[0].due <= now {
		e := s.due[0]
		order := e.keeper.Tick(now)
		if e.renewAt(order) <= now {
			s.enqueue(e)
		}
		if s.schedule(e, order) {
			lost = append(lost, e)
		}
	}
	for _, b := range s.backlogs {
		s.send(b, now)
	}
	s.armTimer()
	return lost
}

// notifyLost is called without Scheduler.mu. A Keeper's loss never changes once it is set.
func notifyLost(lost ...*Entry) {
	for _, e := range lost {
		if e.Holder != nil {
			e.Holder.Lost(*e.keeper.Lost())
		}
	}
}
