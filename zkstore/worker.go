package zkstore

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A request is one operation on a name.
type request struct {
	ctx context.Context

	// apply performs the operation in memory. It is called again if the update must be retried.
	apply func(*update) (lease.Standing, error)

	// writes is true if the operation usually changes the node.
	writes bool

	// seals is true if the operation may add a seal.
	seals bool

	// after is the time after which the write that backs the response must have been sent.
	after lease.Instant

	sent      atomic.Bool // a write that includes the operation may commit or have committed
	contended atomic.Bool // it had to wait for other updates that did get a response

	done     chan struct{} // closed when standing and err are final
	standing lease.Standing
	err      error
}

// A worker serializes a Store's operations on one name. It applies all pending requests in one
// update, so the number of reads and writes does not grow with the number of goroutines. It exists
// while the name has requests or claims, and has a goroutine only while it has requests.
type worker struct {
	store      *Store
	name, path string

	// Guarded by store.mu.
	pending []*request
	running bool
	claims  map[string]ownClaim // by claim ID
	recheck lease.Instant       // when to read the node even if no claim has expired, or Never
	timer   *time.Timer

	// Used only by the running goroutine.
	marker   string        // a marker found by listing the node's children
	failedAt lease.Instant // when the last update failed, possibly after it committed
}

// do submits r and waits for the result.
func (s *Store) do(name string, r *request) (lease.Standing, error) {
	st, repeated, err := reconnecting(func() (lease.Standing, error) {
		s.submit(name, r)
		return s.await(r)
	})
	st.Once, st.Repeated = st.Once && !repeated, repeated
	st.NoEffect = err != nil && !repeated && (st.Once || !r.sent.Load()) // with Once, the queue has rejected the claim
	if repeated && st.State == lease.Gone {
		st.Holder = nil // it may be a regular successor, but a release would take it as proof of a loss
	}
	return st, err
}

func (s *Store) submit(name string, requests ...*request) {
	s.mu.Lock()
	defer s.mu.Unlock()

	w := s.workers[name]
	if w == nil {
		w = &worker{store: s, name: name, path: s.o.Path(name), claims: make(map[string]ownClaim), recheck: lease.Never}
		s.workers[name] = w
	}
	for _, r := range requests {
		r.done = make(chan struct{})
	}
	w.pending = append(w.pending, requests...)
	if !w.running {
		w.running = true
		go w.run()
	}
}

func (s *Store) await(r *request) (lease.Standing, error) {
	select {
	case <-r.done:
	case <-r.ctx.Done():
	}
	select {
	case <-r.done:
		return r.standing, r.err
	default:
		f := s.unavailable(r.ctx.Err())
		f.Crowded = r.contended.Load() && !r.sent.Load()
		return lease.Standing{}, f
	}
}

func (w *worker) run() {
	for conflicts := 0; ; {
		batch := w.nextBatch()
		if len(batch) == 0 {
			return
		}
		if conflicts > 0 {
			// Renewals and polls rarely write, so they need not wait for the others to win the race.
			reads := slices.DeleteFunc(slices.Clone(batch), func(r *request) bool { return r.writes })
			if len(reads) > 0 && len(reads) < len(batch) {
				batch = slices.DeleteFunc(batch, func(r *request) bool { return !r.writes })
				w.process(reads)
			}
		}
		if !w.process(batch) {
			conflicts = 0
			continue
		}
		conflicts++
		time.Sleep(rand.N(time.Duration(min(conflicts, 20)) * time.Millisecond))
	}
}

// nextBatch takes the pending requests. If there are none, the goroutine must exit.
func (w *worker) nextBatch() []*request {
	s := w.store
	s.mu.Lock()
	defer s.mu.Unlock()

	batch := slices.DeleteFunc(w.pending, func(r *request) bool { return r.ctx.Err() != nil })
	w.pending = nil
	if len(batch) > 0 {
		w.recheck = lease.Never
		return batch
	}
	w.running = false
	w.schedule()
	if s.draining && len(s.workers) == 0 && s.session != nil {
		s.session.end()
	}
	return nil
}

// process completes the requests, or requeues them and reports true after a write conflict.
func (w *worker) process(batch []*request) (conflict bool) {
	err := w.store.withSession(func(sess *session) error { return w.execute(sess, batch) })
	switch {
	case errors.Is(err, errConflict):
		w.requeue(batch)
		return true
	case errors.Is(err, errNodeFull) && len(batch) > 1: // fail only the requests that do not fit
		first, second := w.process(batch[:len(batch)/2]), w.process(batch[len(batch)/2:])
		return first || second
	case err != nil:
		w.recordFailure()
		err = w.store.fault(err)
	default:
		w.requeue(nil)
	}
	for _, r := range batch {
		if err != nil {
			r.standing, r.err = lease.Standing{}, err
		}
		close(r.done)
	}
	return false
}

// requeue puts batch at the front of the pending requests, and marks them all as contended.
func (w *worker) requeue(batch []*request) {
	w.store.mu.Lock()
	defer w.store.mu.Unlock()

	if len(batch) > 0 {
		w.recheck = elapsed.Now() // in case all callers give up before the retry
	}
	w.pending = slices.Concat(batch, w.pending)
	for _, r := range w.pending {
		r.contended.Store(true)
	}
}
