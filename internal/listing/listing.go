// Package listing lets a store's Names pass on the queues that it reads, so that a caller who lists
// locks does not have to read each of them again with Inspect.
//
// The caller puts a [Receiver] in the context of Names. Delivery is optional: the caller inspects
// every name that it has not received. A wrapper whose Inspect changes names or queues must replace
// or remove the Receiver. Only the command installs one, so no user's wrapper ever sees it.
//
// With a [Limit] in that context, the caller lets the store skip completed records.
package listing

import (
	"context"

	"github.com/redlatch/redlatch/lease"
)

// A Receiver receives the queues of a listing. Its functions are called only by the goroutine that
// iterates over Names.
type Receiver struct {
	// Receive is called before name is yielded. It keeps q, which is what Inspect would return.
	Receive func(name string, q lease.Queue)

	// Wants reports whether the caller will look at the queue of name. A store asks before it makes
	// a request that Names alone does not need.
	Wants func(name string) bool

	// WantsExpiry reports whether the caller will look at the Expires of q's claims. If not, a store
	// that needs a request for each may deliver upper bounds.
	WantsExpiry func(q *lease.Queue) bool
}

type key struct{}

// With returns a context that carries r, or no Receiver if r is nil.
func With(ctx context.Context, r *Receiver) context.Context { return context.WithValue(ctx, key{}, r) }

// From returns the context's Receiver, or nil.
func From(ctx context.Context) *Receiver {
	r, _ := ctx.Value(key{}).(*Receiver)
	return r
}

// Deliver passes a queue to the context's Receiver, if there is one.
func Deliver(ctx context.Context, name string, q lease.Queue) {
	if r := From(ctx); r != nil {
		r.Receive(name, q)
	}
}
