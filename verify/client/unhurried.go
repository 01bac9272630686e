package client

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Unhurried replaces the deadlines of store calls with one minute, because a healthy server on a
// busy machine can exceed redlatch's five-second timeout. Cancellation still applies. Tests of
// unresponsive servers must use the unwrapped store.
func Unhurried(s driver.Store) driver.Store { return unhurried{s} }

// Patient sets the unset go-redis timeouts to one minute.
func Patient(o *redis.Options) *redis.Options {
	for _, limit := range []*time.Duration{&o.DialTimeout, &o.ReadTimeout, &o.WriteTimeout, &o.PoolTimeout} {
		if *limit == 0 {
			*limit = servertest.Patience
		}
	}
	return o
}

type unhurried struct{ driver.Store }

func longer(ctx context.Context) (context.Context, context.CancelFunc) {
	long, cancel := context.WithTimeout(context.WithoutCancel(ctx), servertest.Patience)
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	return long, func() { stop(); cancel() }
}

func (s unhurried) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	ctx, cancel := longer(ctx)
	defer cancel()
	return s.Store.Join(ctx, name, c)
}

func (s unhurried) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	ctx, cancel := longer(ctx)
	defer cancel()
	return s.Store.Renew(ctx, refs)
}

func (s unhurried) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	ctx, cancel := longer(ctx)
	defer cancel()
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

func (s unhurried) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	ctx, cancel := longer(ctx)
	defer cancel()
	return s.Store.Inspect(ctx, name)
}

// Names retries when one of the store's own per-server timeouts expires.
func (s unhurried) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	type item struct {
		name string
		err  error
	}
	return func(yield func(string, error) bool) {
		var all []item
		for began, again := time.Now(), true; again; {
			all, again = nil, false
			for name, err := range s.Store.Names(ctx, prefix) {
				all = append(all, item{name, err})
				again = again || errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil && time.Since(began) < servertest.Patience
			}
		}
		for _, i := range all {
			if !yield(i.name, i.err) {
				return
			}
		}
	}
}

func (s unhurried) Node(ctx context.Context) (lease.Node, error) {
	ctx, cancel := longer(ctx)
	defer cancel()
	return s.Store.Node(ctx)
}
