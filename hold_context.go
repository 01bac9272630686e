package redlatch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/internal/cancellation"
	"github.com/redlatch/redlatch/lease"
)

// withCallTimeout returns the context for one call to the store.
func withCallTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, lease.CallTimeout, errCallTimeout)
}

// joinContext returns a context with hold's values that ends when hold or caller does. It has
// hold's cause, or caller's as [cancellation.Cause] reports it.
func joinContext(hold, caller context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(hold)
	deadline, hasDeadline := caller.Deadline()
	propagate := func() {
		// Leave an expired deadline to WithDeadline below, so that Err reports DeadlineExceeded.
		if !hasDeadline || !errors.Is(caller.Err(), context.DeadlineExceeded) {
			cancel(cancellation.Cause(caller))
		}
	}
	stop := context.AfterFunc(caller, propagate)
	if caller.Err() != nil {
		propagate() // AfterFunc does so only later, in another goroutine
	}
	end := func() { stop(); cancel(nil) }
	if !hasDeadline {
		return joinedContext{ctx, hold, caller}, end
	}
	ctx, stopTimer := context.WithDeadline(ctx, deadline)
	return joinedContext{ctx, hold, caller}, func() { end(); stopTimer() }
}

// joinedContext checks the hold's clock in Err, as holdContext does.
type joinedContext struct {
	context.Context

	hold, caller context.Context
}

func (c joinedContext) Err() error {
	_ = c.hold.Err() // cancels c if the lease has ended
	return c.Context.Err()
}

// Value also finds a lost hold in the caller's context, because c can have that context's cause.
func (c joinedContext) Value(key any) any {
	value := c.Context.Value(key)
	if _, asksForLoss := key.(*cancellation.HoldKey); asksForLoss && value == nil {
		return c.caller.Value(key)
	}
	return value
}

// cancelSet lets Close cancel calls in flight. Unlike context.AfterFunc, it does not allocate.
type cancelSet struct {
	mu       sync.Mutex
	calls    map[string]context.CancelFunc // by claim ID
	canceled bool
}

func (s *cancelSet) add(id string, cancel context.CancelFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls[id] = cancel
	if s.canceled {
		cancel()
	}
}

func (s *cancelSet) remove(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.calls, id)
}

// cancelAll cancels all current and future calls.
func (s *cancelSet) cancelAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.canceled = true
	for _, cancel := range s.calls {
		cancel()
	}
}

// sharedDeadline provides contexts that expire after a timeout, or up to 1% earlier. Releases that
// start close together share one timer, which otherwise dominates their local cost.
type sharedDeadline struct {
	current atomic.Pointer[deadlineContext]
}

type deadlineContext struct {
	context.Context

	cancel  context.CancelFunc // not called: other releases may use the context until it expires
	expiry  time.Time
	timeout time.Duration
}

// context returns such a context with the values of another.
func (s *sharedDeadline) context(values context.Context, timeout time.Duration) context.Context {
	d := s.current.Load()
	tolerance := timeout / 100 // a shared deadline may be 1% early
	if d == nil || d.timeout != timeout || time.Until(d.expiry) < timeout-tolerance {
		d = &deadlineContext{expiry: time.Now().Add(timeout), timeout: timeout}
		d.Context, d.cancel = context.WithDeadline(context.Background(), d.expiry)
		s.current.Store(d)
	}
	return &valuesContext{d.Context, values}
}

// valuesContext adds the values of one context to another, which has none.
type valuesContext struct {
	context.Context

	values context.Context
}

func (c *valuesContext) Value(key any) any {
	if v := c.Context.Value(key); v != nil { // package context finds the cancellation state this way
		return v
	}
	return c.values.Value(key)
}
