package batch

import (
	"cmp"
	"context"
	"sync"
)

// Tasks owns a Store's background goroutines.
type Tasks struct {
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	mu     sync.Mutex // orders Go before Close
	work   sync.WaitGroup
}

// NewTasks returns an empty Tasks.
func NewTasks() *Tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &Tasks{ctx: ctx, cancel: cancel}
}

// Context returns a context that Close cancels.
func (g *Tasks) Context() context.Context { return g.ctx }

// Go runs f in a new goroutine, unless Close has been called.
func (g *Tasks) Go(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() == nil {
		g.work.Go(f)
	}
}

// Cancel cancels the context. No goroutine starts afterwards.
func (g *Tasks) Cancel() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.cancel()
}

// Close cancels the context and waits for the goroutines.
func (g *Tasks) Close() {
	g.Cancel()
	g.work.Wait()
}

// concurrency is the number of requests that one call has in flight.
const concurrency = 16

// Parallel calls f for 0 to n-1 with bounded concurrency and returns the first error by index.
func Parallel(n int, f func(i int) error) error {
	if n == 1 {
		return f(0)
	}
	errs := make([]error, n)
	Each(n, func(i int) { errs[i] = f(i) })
	return cmp.Or(errs...)
}

// Each is Parallel for a function that cannot fail.
func Each(n int, f func(i int)) { Limited(concurrency, n, f) }

// Limited starts f for 0 to n-1 in order, with at most limit calls at a time, and waits for them.
func Limited(limit, n int, f func(i int)) {
	var work sync.WaitGroup
	slots := make(chan struct{}, limit)
	for i := range n {
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			f(i)
		})
	}
	work.Wait()
}
