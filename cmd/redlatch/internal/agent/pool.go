package agent

import (
	"sync"
	"sync/atomic"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// maxIdle is how many goroutines a pool keeps. Reusing one avoids growing a new stack for each
// request.
const maxIdle = 4

// pool runs a limited number of tasks concurrently.
type pool struct {
	limit         int64
	workers, idle atomic.Int64
	next          chan func() // to an idle worker
	done          sync.WaitGroup
}

func newPool(limit int64) *pool { return &pool{limit: limit, next: make(chan func())} }

// start returns once task is running. Otherwise the scheduler, which prefers the newest goroutine,
// would let a later request overtake it on the way to a lock's queue.
func (p *pool) start(task func()) error {
	started := make(chan struct{})
	run := func() {
		close(started)
		task()
	}
	select {
	case p.next <- run:
	default:
		if p.workers.Add(1) > p.limit {
			p.workers.Add(-1)
			return errorf(exit.KindUnavailable, "the agent has reached its limit of %d holds and requests", p.limit)
		}
		p.done.Go(func() { p.work(run) })
	}
	<-started
	return nil
}

func (p *pool) work(task func()) {
	defer p.workers.Add(-1)
	for task != nil {
		task()
		task = p.waitForTask()
	}
}

// waitForTask returns nil if the worker is no longer needed.
func (p *pool) waitForTask() func() {
	defer p.idle.Add(-1)
	if p.idle.Add(1) > maxIdle {
		return nil
	}
	return <-p.next
}

// close waits for all tasks. start must not be called again.
func (p *pool) close() {
	close(p.next)
	p.done.Wait()
}
