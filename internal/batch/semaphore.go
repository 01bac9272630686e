package batch

import "context"

// A Semaphore limits concurrent calls to its capacity, and admits them in order. If nil, it admits
// all. Stores queue calls in one instead of in a connection pool, so that renewals can bypass them.
type Semaphore chan struct{}

// Acquire waits for a slot, or until ctx ends.
func (s Semaphore) Acquire(ctx context.Context) error {
	if s == nil {
		return nil
	}
	select {
	case s <- struct{}{}: // cheaper than the select below
		return nil
	default:
	}
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release frees an acquired slot.
func (s Semaphore) Release() {
	if s != nil {
		<-s
	}
}
