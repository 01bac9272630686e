//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// A load describes a workload.
type load struct {
	lockers  []locker
	workers  int           // goroutines per locker
	name     string        // the contended lock; if empty, each worker has its own
	capacity int32         // maximum number of holders; default 1
	hold     time.Duration // how long each worker holds the lock
	pause    time.Duration // between a release and the same worker's next request
	once     bool          // each worker acquires once, regardless of the round's duration
}

// A sample is the result of running a load. Child processes send it as JSON.
type sample struct {
	Workers []worker
	Stuck   int // workers that never finished
}

type worker struct {
	Turns   int
	Last    time.Duration // end of the last hold, relative to the start
	Waits   []time.Duration
	Idle    []time.Duration // from the previous holder's Unlock call until Lock returns
	Failure string          // the error that stopped the worker
}

const (
	// drainRounds is how many round durations workers get to finish after the round. The lock is free
	// by then, so a worker that needs longer is stuck.
	drainRounds = 10

	// onceLimit is the timeout of a load in which each worker acquires once.
	onceLimit = 2 * time.Minute

	// endLimit is the timeout for cancellation and cleanup.
	endLimit = 5 * time.Second
)

var errOverlap = errors.New("lock had too many holders")

// run runs the workers for d.
func (l load) run(d time.Duration) (sample, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r := &round{load: l, ctx: ctx, start: make(chan struct{}), began: time.Now()}
	n := len(l.lockers) * l.workers
	ended := make(chan worker, n)
	for i := range n {
		go func() { ended <- r.work(i) }() // A stuck worker is counted and abandoned.
	}
	close(r.start)

	limit := onceLimit
	if !l.once {
		<-time.After(d)
		r.over.Store(true)
		limit = drainRounds * d
	}
	s := sample{Stuck: n}
	s.gather(ended, limit)
	cancel()
	s.gather(ended, endLimit)
	if r.overlap.Load() {
		return sample{}, errOverlap
	}
	return s, nil
}

// round runs the load and returns its client-side figures.
func (l load) round(d time.Duration) (figures, error) {
	s, err := l.run(d)
	if err != nil {
		return nil, err
	}
	return s.figures(), s.err()
}

// gather collects results until all workers have finished or limit has passed.
func (s *sample) gather(ended <-chan worker, limit time.Duration) {
	over := time.After(limit)
	for s.Stuck > 0 {
		select {
		case w := <-ended:
			s.Workers = append(s.Workers, w)
			s.Stuck--
		case <-over:
			return
		}
	}
}

// A round is the state that the workers of a load share.
type round struct {
	load
	ctx     context.Context
	start   chan struct{}
	began   time.Time
	over    atomic.Bool
	inside  atomic.Int32 // current holders of the contended lock
	free    atomic.Int64 // time of the last release relative to the start, or 0
	overlap atomic.Bool
}

func (r *round) work(i int) (w worker) {
	l, name := r.lockers[i/r.workers], r.name
	if name == "" {
		name = fmt.Sprint("own/", i)
	}
	// A context per worker, as per request in a service: workers must not contend for its mutex.
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	<-r.start
	for !r.over.Load() {
		if err := w.turn(ctx, r, l, name); err != nil {
			w.Failure = err.Error()
			return w
		}
		if r.once {
			return w
		}
		if r.pause > 0 {
			time.Sleep(r.pause)
		}
	}
	return w
}

func (w *worker) turn(ctx context.Context, r *round, l locker, name string) error {
	requested := time.Since(r.began)
	unlock, err := l.Lock(ctx, name)
	if err != nil {
		return err
	}
	got := time.Since(r.began)
	w.Waits = append(w.Waits, got-requested)
	if r.name != "" {
		if r.inside.Add(1) > max(r.capacity, 1) {
			r.overlap.Store(true)
		}
		if free := time.Duration(r.free.Load()); free != 0 {
			w.Idle = append(w.Idle, got-free)
		}
	}
	if r.hold > 0 {
		time.Sleep(r.hold)
	}
	if r.name != "" {
		r.free.Store(int64(time.Since(r.began)))
		r.inside.Add(-1)
	}
	if err := unlock(); err != nil {
		return err
	}
	w.Turns++
	w.Last = time.Since(r.began)
	return nil
}

// all returns the number of completed holds.
func (s sample) all() (n int) {
	for _, w := range s.Workers {
		n += w.Turns
	}
	return n
}

// err returns the first failure of a worker.
func (s sample) err() error {
	for _, w := range s.Workers {
		if w.Failure != "" {
			return errors.New(w.Failure)
		}
	}
	if s.Stuck > 0 {
		return fmt.Errorf("%d workers are stuck", s.Stuck)
	}
	return nil
}

func (s sample) figures() figures {
	turns := make([]int, len(s.Workers)+s.Stuck)
	var waits, idle []time.Duration
	var took time.Duration
	missed := s.Stuck
	for i, w := range s.Workers {
		turns[i] = w.Turns
		waits, idle = append(waits, w.Waits...), append(idle, w.Idle...)
		took = max(took, w.Last)
		if w.Failure != "" {
			missed++
		}
	}
	f := figures{fairness: jain(turns), failed: float64(missed)}
	if n := float64(s.all()); n > 0 {
		f[rate] = n / took.Seconds()
		f[waitP50], f[waitP99], f[waitMax] = percentile(waits, 0.5), percentile(waits, 0.99), percentile(waits, 1)
	}
	if len(idle) > 0 {
		f[idleP50], f[idleP99] = percentile(idle, 0.5), percentile(idle, 0.99)
	}
	return f
}
