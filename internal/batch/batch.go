// Package batch combines and queues a store's concurrent requests, and owns its background goroutines.
package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/precheck"
)

// Options configures a Batcher.
type Options struct {
	Service string // names the service in errors
	Limit   int    // the most requests in a batch; 0 means no limit

	// Stall is how long a batch can delay the next one, because its connection may be dead. Set it
	// only if concurrent batches for one key are safe. 0 means no limit.
	Stall time.Duration

	// Background runs every batch in its own goroutine, for a client library that can block after its
	// context has ended. Otherwise an uncontended request runs on the caller's goroutine.
	Background bool
}

// A Batcher runs one operation at a time for each key. Requests that arrive in the meantime form
// the next batch, so a result never predates its request.
type Batcher[K comparable, Req, Res any] struct {
	tasks *Tasks
	o     Options
	run   func(context.Context, K, []Req) ([]Res, error)

	mu     sync.Mutex
	queues map[K]*queue[Req, Res] // keys with a batch in flight
}

type queue[Req, Res any] struct {
	pending   []*request[Req, Res]
	succeeded atomic.Int64 // batches
}

type request[Req, Res any] struct {
	ctx  context.Context
	req  Req
	done chan struct{} // closed when res and err are set
	res  Res
	err  error
}

// New returns a Batcher that passes requests to run, which returns one result for each.
func New[K comparable, Req, Res any](tasks *Tasks, o Options, run func(context.Context, K, []Req) ([]Res, error)) *Batcher[K, Req, Res] {
	return &Batcher[K, Req, Res]{tasks: tasks, o: o, run: run, queues: make(map[K]*queue[Req, Res])}
}

// NewCoalescer returns a Batcher in which all requests of a batch share one result.
func NewCoalescer[K comparable, Res any](tasks *Tasks, o Options, run func(context.Context, K) (Res, error)) *Batcher[K, struct{}, Res] {
	return New(tasks, o, func(ctx context.Context, key K, reqs []struct{}) ([]Res, error) {
		res, err := run(ctx, key)
		return slices.Repeat([]Res{res}, len(reqs)), err
	})
}

// Do returns the result for req.
func (b *Batcher[K, Req, Res]) Do(ctx context.Context, key K, req Req) (res Res, err error) {
	b.mu.Lock()
	q := b.queues[key]
	idle := q == nil
	if idle {
		q = new(queue[Req, Res])
		b.queues[key] = q
	}
	if idle && !b.o.Background {
		b.mu.Unlock()
		defer b.begin(key, q)()
		results, err := b.run(ctx, key, []Req{req})
		if err != nil {
			return res, err
		}
		q.succeeded.Add(1)
		return results[0], nil
	}
	call := &request[Req, Res]{ctx: ctx, req: req, done: make(chan struct{})}
	q.pending = append(q.pending, call)
	before := q.succeeded.Load()
	b.mu.Unlock()
	if idle {
		b.startNext(key, q)
	}

	select {
	case <-call.done:
		if call.err == nil || ctx.Err() == nil {
			return call.res, call.err
		}
	case <-b.tasks.ctx.Done():
		return res, precheck.ErrClosed
	case <-ctx.Done():
	}
	// A request that spent its time behind successful batches does not indicate an outage.
	fault := &driver.Fault{Kind: driver.Unavailable, Err: fmt.Errorf("waiting for %s: %w", b.o.Service, ctx.Err())}
	fault.Crowded = errors.Is(ctx.Err(), context.DeadlineExceeded) && q.succeeded.Load() > before
	return res, fault
}

// Pending returns the number of requests that wait for their batch to start.
func (b *Batcher[K, Req, Res]) Pending() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.queues {
		n += len(q.pending)
	}
	return n
}

// begin arranges for the next batch to start when the current one stalls or calls end.
func (b *Batcher[K, Req, Res]) begin(key K, q *queue[Req, Res]) (end func()) {
	next := func() { b.startNext(key, q) }
	if b.o.Stall == 0 {
		return next
	}
	stalled := time.AfterFunc(b.o.Stall, next)
	return func() {
		if stalled.Stop() {
			next()
		}
	}
}

// startNext starts the next batch, or removes the queue if no caller is waiting.
func (b *Batcher[K, Req, Res]) startNext(key K, q *queue[Req, Res]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var calls []*request[Req, Res]
	for ; len(q.pending) > 0 && (b.o.Limit == 0 || len(calls) < b.o.Limit); q.pending = q.pending[1:] {
		if call := q.pending[0]; call.ctx.Err() == nil {
			calls = append(calls, call)
		}
	}
	if len(calls) == 0 {
		delete(b.queues, key)
		return
	}
	b.tasks.Go(func() {
		defer b.begin(key, q)()
		if b.runBatch(key, calls) {
			q.succeeded.Add(1)
		}
	})
}

// runBatch reports whether the batch succeeded. It is canceled when its last caller gives up.
func (b *Batcher[K, Req, Res]) runBatch(key K, calls []*request[Req, Res]) bool {
	ctx, cancel := context.WithCancel(b.tasks.ctx)
	defer cancel()
	var abandoned atomic.Int64
	reqs := make([]Req, len(calls))
	for i, call := range calls {
		reqs[i] = call.req
		stop := context.AfterFunc(call.ctx, func() {
			if abandoned.Add(1) == int64(len(calls)) {
				cancel()
			}
		})
		defer stop()
	}
	results, err := b.run(ctx, key, reqs)
	for i, call := range calls {
		call.err = err
		if err == nil {
			call.res = results[i]
		}
		close(call.done)
	}
	return err == nil
}
