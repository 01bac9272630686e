package renewal

import (
	"context"

	"github.com/redlatch/redlatch/driver"
)

// Ref describes e and the lease that its store has acknowledged.
func (s *Scheduler) Ref(e *Entry) driver.Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.ref(e.keeper.TTL())
}

type refKey struct{}

// WithRef marks a Leave that stores the seal of a finished hold. A store that has lost the hold in a
// restart calls ref, and can then restore the hold first. A context carries the mark through wrappers
// of the store.
func WithRef(ctx context.Context, ref func() driver.Ref) context.Context {
	return context.WithValue(ctx, refKey{}, ref)
}

// RefOf returns the argument of WithRef, or nil.
func RefOf(ctx context.Context) func() driver.Ref {
	ref, _ := ctx.Value(refKey{}).(func() driver.Ref)
	return ref
}
