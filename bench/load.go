//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// A load is what goroutines do with locks.
type load struct {
	lockers  []locker
	workers  int           // goroutines of each locker
	name     string        // the lock that all of them want; "": each has its own
	capacity int32         // so many may have it together; 0: one
	hold     time.Duration // how long each keeps it
	pause    time.Duration // between a release and the same worker's next request
	once     bool          // each takes it once, however long that takes
}

// A sample is what the workers of a load did. It can be sent from one process to another.
type sample struct {
	Workers []worker
	Stuck   int // workers that did not end
}

type worker struct {
	Turns   int
	Last    time.Duration // when the last one ended, since the beginning
	Waits   []time.Duration
	Idle    []time.Duration // from the call that releases the common lock to the return of the one that gets it
	Failure string          // what it ended with
}

const (
	// patience is how many times longer than the load workers may go on waiting when its time is over. The lock is free then, so one
	// that waits for longer is stuck.
	patience = 10

	// onceLimit bounds a load in which each worker takes the lock once.
	onceLimit = 2 * time.Minute

	// endLimit bounds what should end at once.
	endLimit = 5 * time.Second
)

var errOverlap = errors.New("too many held one lock")

// play lets the workers loose for that long.
func (l load) play(d time.Duration) (sample, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r := &round{load: l, ctx: ctx, start: make(chan struct{}), began: time.Now()}
	n := len(l.lockers) * l.workers
	ended := make(chan worker, n)
	for i := range n {
		go func() { ended <- r.work(i) }() // One that gets stuck is left behind, and counted.
	}
	close(r.start)

	limit := onceLimit
	if !l.once {
		<-time.After(d)
		r.over.Store(true)
		limit = patience * d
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

// round is play for a contender whose server is not measured.
func (l load) round(d time.Duration) (figures, error) {
	s, err := l.play(d)
	if err != nil {
		return nil, err
	}
	return s.figures(), s.err()
}

// gather takes in workers until all have ended, or the limit is reached.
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

// A round is what the workers of one load share.
type round struct {
	load
	ctx     context.Context
	start   chan struct{}
	began   time.Time
	over    atomic.Bool
	inside  atomic.Int32 // holders of the common lock
	free    atomic.Int64 // when it was last released, since the beginning; 0: not yet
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
	asked := time.Since(r.began)
	unlock, err := l.Lock(ctx, name)
	if err != nil {
		return err
	}
	got := time.Since(r.began)
	w.Waits = append(w.Waits, got-asked)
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

// all is the number of turns.
func (s sample) all() (n int) {
	for _, w := range s.Workers {
		n += w.Turns
	}
	return n
}

// err is why a worker failed.
func (s sample) err() error {
	for _, w := range s.Workers {
		if w.Failure != "" {
			return errors.New(w.Failure)
		}
	}
	if s.Stuck > 0 {
		return fmt.Errorf("%d got stuck", s.Stuck)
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
		f[rate], f[perTurn] = n/took.Seconds(), float64(took)/n
		f[waitP50], f[waitP99], f[waitMax] = percentile(waits, 0.5), percentile(waits, 0.99), percentile(waits, 1)
	}
	if len(idle) > 0 {
		f[idleP50], f[idleP99] = percentile(idle, 0.5), percentile(idle, 0.99)
	}
	return f
}
