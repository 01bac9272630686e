package etcdstore

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// A batcher runs one operation at a time for each key. Requests that arrive in the meantime form
// the next batch, so a result never predates its request.
type batcher[K comparable, Req, Res any] struct {
	tasks *taskGroup
	limit int
	run   func(context.Context, K, []Req) ([]Res, error)

	mu     sync.Mutex
	queues map[K]*batchQueue[Req, Res] // keys with a batch in flight
}

type batchQueue[Req, Res any] struct {
	pending   []*batchCall[Req, Res]
	succeeded atomic.Int64 // batches
}

type batchCall[Req, Res any] struct {
	ctx  context.Context
	req  Req
	done chan struct{} // closed when res and err are set
	res  Res
	err  error
}

// newBatcher returns a batcher that passes up to limit requests to run, which returns one result
// for each.
func newBatcher[K comparable, Req, Res any](tasks *taskGroup, limit int, run func(context.Context, K, []Req) ([]Res, error)) *batcher[K, Req, Res] {
	return &batcher[K, Req, Res]{tasks: tasks, limit: limit, run: run, queues: make(map[K]*batchQueue[Req, Res])}
}

// newCoalescer returns a batcher in which all requests of a batch share one result.
func newCoalescer[K comparable, Res any](tasks *taskGroup, run func(context.Context, K) (Res, error)) *batcher[K, struct{}, Res] {
	return newBatcher(tasks, math.MaxInt, func(ctx context.Context, key K, reqs []struct{}) ([]Res, error) {
		res, err := run(ctx, key)
		return slices.Repeat([]Res{res}, len(reqs)), err
	})
}

// do returns the result for req. An uncontended request runs on the caller's goroutine.
func (b *batcher[K, Req, Res]) do(ctx context.Context, key K, req Req) (res Res, err error) {
	b.mu.Lock()
	q := b.queues[key]
	if q == nil {
		q = new(batchQueue[Req, Res])
		b.queues[key] = q
		b.mu.Unlock()
		defer b.startNext(key, q)
		results, err := b.run(ctx, key, []Req{req})
		if err != nil {
			return res, err
		}
		q.succeeded.Add(1)
		return results[0], nil
	}
	call := &batchCall[Req, Res]{ctx: ctx, req: req, done: make(chan struct{})}
	q.pending = append(q.pending, call)
	before := q.succeeded.Load()
	b.mu.Unlock()

	select {
	case <-call.done:
		if call.err == nil || ctx.Err() == nil {
			return call.res, call.err
		}
	case <-b.tasks.ctx.Done():
		return res, errClosed
	case <-ctx.Done():
	}
	// A request that spent its time behind successful batches does not indicate an outage.
	fault := noResponse(ctx.Err())
	fault.Crowded = errors.Is(ctx.Err(), context.DeadlineExceeded) && q.succeeded.Load() > before
	return res, fault
}

// startNext starts the next batch, or removes the queue if no caller is waiting.
func (b *batcher[K, Req, Res]) startNext(key K, q *batchQueue[Req, Res]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var calls []*batchCall[Req, Res]
	for ; len(q.pending) > 0 && len(calls) < b.limit; q.pending = q.pending[1:] {
		if call := q.pending[0]; call.ctx.Err() == nil {
			calls = append(calls, call)
		}
	}
	if len(calls) == 0 {
		delete(b.queues, key)
		return
	}
	b.tasks.start(func() {
		if b.runBatch(key, calls) {
			q.succeeded.Add(1)
		}
		b.startNext(key, q)
	})
}

// runBatch reports whether the batch succeeded. It is canceled when its last caller gives up.
func (b *batcher[K, Req, Res]) runBatch(key K, calls []*batchCall[Req, Res]) bool {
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
		if call.err = err; err == nil {
			call.res = results[i]
		}
		close(call.done)
	}
	return err == nil
}
