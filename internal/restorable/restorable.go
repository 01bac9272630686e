// Package restorable marks a Leave on which the seal of finished work depends. A store that has lost the
// hold in a restart can then restore it first. A context carries the mark through wrappers of the store.
package restorable

import (
	"context"

	"github.com/redlatch/redlatch/driver"
)

type key struct{}

// With returns a marked context. ref describes the hold, as for a renewal.
func With(ctx context.Context, ref func() driver.Ref) context.Context {
	return context.WithValue(ctx, key{}, ref)
}

// Of returns the argument of With, or nil.
func Of(ctx context.Context) func() driver.Ref {
	ref, _ := ctx.Value(key{}).(func() driver.Ref)
	return ref
}
