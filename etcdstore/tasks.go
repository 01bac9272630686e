package etcdstore

import (
	"context"
	"sync"
)

// A taskGroup owns a Store's background goroutines.
type taskGroup struct {
	ctx    context.Context // canceled by close
	cancel context.CancelFunc
	mu     sync.Mutex // orders start before close
	work   sync.WaitGroup
}

func newTaskGroup() *taskGroup {
	ctx, cancel := context.WithCancel(context.Background())
	return &taskGroup{ctx: ctx, cancel: cancel}
}

// start runs f in a new goroutine, unless the group is closed.
func (g *taskGroup) start(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() == nil {
		g.work.Go(f)
	}
}

func (g *taskGroup) close() {
	g.mu.Lock()
	g.cancel()
	g.mu.Unlock()
	g.work.Wait()
}

// concurrency is the number of requests that one call has in flight.
const concurrency = 16

// parallel calls f for 0 to n-1 with bounded concurrency and returns the first error by index.
func parallel(n int, f func(i int) error) error {
	if n == 1 {
		return f(0)
	}
	errs := make([]error, n)
	each(n, func(i int) { errs[i] = f(i) })
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// each is parallel for a function that cannot fail.
func each(n int, f func(i int)) {
	var work sync.WaitGroup
	slots := make(chan struct{}, concurrency)
	for i := range n {
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			f(i)
		})
	}
	work.Wait()
}
