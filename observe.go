package redlatch

import (
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Observer receives the events of a Locker, for metrics and logs. Any function may be nil.
//
// Events are paired, so gauges stay exact: every acquisition ends with Acquired or Refused, every
// Waiting is followed by one Waited, and every Acquired by one Lost or one Released.
//
// The functions may call the Locker and its holds, except for Close, which waits for them. Late,
// Lost and Released are called in order from a separate goroutine, so a slow one delays no renewal,
// release or cancellation. The others are called from the goroutine in which the event occurs.
//
// Panics are not recovered. One that unwinds through Lock, TryLock, LockAll or Do releases whatever
// that call acquired, although its events may then be unpaired.
type Observer struct {
	Waiting  func(Event) // an acquisition starts to wait: Holder, Ahead
	Waited   func(Event) // it stops waiting, with or without the lock: Waited, Err
	Refused  func(Event) // an acquisition failed, whether or not it waited: Waited, Err
	Acquired func(Event) // a hold begins: Fence, Waited, and Err if it is degraded
	Renewed  func(Event) // a renewal was acknowledged: Slack is the trusted time that remained
	Late     func(Event) // less than a third of the lease remains: Slack, and Err of the last renewal
	Lost     func(Event) // a hold was lost: Held, and Err, a *LostError
	Released func(Event) // Unlock, Abandon or Close ended a hold: Held, and Err if the store may still have it
}

// Event describes one event. Name is always set; [Observer] lists the other fields for each kind.
type Event struct {
	Name   string
	Fence  uint64
	Holder *lease.Holder
	Ahead  int
	Waited time.Duration
	Held   time.Duration
	Slack  time.Duration
	Err    error
}

func emit(f func(Event), e Event) {
	if f != nil {
		f(e)
	}
}

// eventQueue delivers events in order from a goroutine that runs while any are pending.
type eventQueue struct {
	mu      sync.Mutex
	pending []func()
	drained chan struct{} // closed when the goroutine exits; nil if it is not running
}

// push schedules f(e) without blocking. f may be nil.
func (q *eventQueue) push(f func(Event), e Event) {
	if f == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending, func() { f(e) })
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.run()
	}
}

func (q *eventQueue) run() {
	for batch := q.take(); batch != nil; batch = q.take() {
		for _, deliver := range batch {
			deliver()
		}
	}
}

// take returns the pending events, or nil if the goroutine must exit.
func (q *eventQueue) take() (batch []func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if batch, q.pending = q.pending, nil; batch == nil {
		close(q.drained)
		q.drained = nil
	}
	return batch
}

// wait blocks until all events have been delivered.
func (q *eventQueue) wait() {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained != nil {
		<-drained
	}
}
