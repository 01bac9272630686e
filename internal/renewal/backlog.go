package renewal

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// backlog is a FIFO queue of due renewals that have similar timeouts. A batch's timeout starts when
// it is sent, and a window limits the renewals in flight to what the store can serve in that time.
// Without the window, a store that recovers from a stall would receive all renewals together,
// serve few in time, and receive the rest again.
//
// The fields are guarded by Scheduler.mu.
type backlog struct {
	waiting  []*Entry
	inFlight int
	window   int
}

const (
	// batchSize keeps one call within a few milliseconds of server time.
	batchSize = 500

	// minWindow is two batches, so that one that hangs does not block the next. A server 25 times
	// slower than usual still serves it within a second.
	minWindow = 2 * batchSize

	// maxWindow renews 100,000 holds within 13 s even if every batch takes a second.
	maxWindow = 16 * batchSize

	// maxDelay is how long a batch counts toward the window. One that involves a hung server runs
	// until its timeout, and must not delay the others for that long.
	maxDelay = time.Second
)

// enqueue appends e, whose renewal is due, to its backlog.
func (s *Scheduler) enqueue(e *Entry) {
	timeout := lease.AttemptTimeout(e.keeper.TTL())
	b := s.backlogs[timeout]
	if b == nil {
		b = &backlog{window: minWindow}
		s.backlogs[timeout] = b
	}
	e.queued = true
	b.waiting = append(b.waiting, e)
}

// send starts as many batches as the window allows.
func (s *Scheduler) send(b *backlog, now lease.Instant) {
	for len(b.waiting) > 0 {
		n := min(len(b.waiting), batchSize)
		if b.inFlight+n > b.window {
			return
		}
		batch := s.dequeue(b.waiting[:n], now)
		b.waiting = b.waiting[n:]
		if len(batch) > 0 {
			b.inFlight += len(batch)
			load := b.inFlight
			s.work.Go(func() { s.renewBatch(b, batch, load) })
		}
	}
	b.waiting = nil
}

// dequeue returns the entries that are still due and marks them in flight. The others were
// released, lost or explicitly renewed while they were queued.
func (s *Scheduler) dequeue(entries []*Entry, now lease.Instant) (batch []*Entry) {
	for _, e := range entries {
		e.queued = false
		if e.ended() {
			continue
		}
		order := e.keeper.Tick(now)
		if e.renewAt(order) <= now {
			batch = append(batch, e)
			e.inFlight++
			e.confirmAt = 0
			order = e.keeper.Sent(now)
		}
		s.schedule(e, order)
	}
	return batch
}

// renewBatch sends one batch. load is the number of renewals in flight, including the batch.
func (s *Scheduler) renewBatch(b *backlog, batch []*Entry, load int) {
	refs := make([]driver.Ref, len(batch))
	timeout := lease.CallTimeout
	s.mu.Lock()
	for i, e := range batch {
		refs[i] = e.ref(e.keeper.TTL())
		timeout = min(timeout, e.keeper.Timeout(s.Latency.Latest()))
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	overdue := time.AfterFunc(maxDelay, func() {
		s.mu.Lock()
		b.inFlight -= len(batch)
		s.mu.Unlock()
		s.onTimer()
	})
	sent := elapsed.Now()
	outcomes := s.store.Renew(ctx, refs)
	took := elapsed.Now().Sub(sent)
	if !slices.ContainsFunc(outcomes, func(out driver.Outcome) bool { return out.Err != nil }) {
		s.Latency.Record(took)
	}
	s.mu.Lock()
	if overdue.Stop() {
		b.inFlight -= len(batch)
	}
	b.adjustWindow(outcomes, load, took, min(timeout, maxDelay))
	s.mu.Unlock()
	s.complete(batch, refs, outcomes, sent)
}

// adjustWindow aims for the number of renewals that the store serves in half the timeout. The
// window grows only by the number of responses, because one fast response from a busy server says
// little about its throughput. A partial response means that the rest of the batch hangs, as with
// one failed master of a cluster, and that the store has capacity for other batches.
func (b *backlog) adjustWindow(outcomes []driver.Outcome, load int, took, timeout time.Duration) {
	responses := 0
	for _, out := range outcomes {
		if out.Err == nil {
			responses++
		}
	}
	window := b.window + responses
	switch responses {
	case len(outcomes):
		capacity := int64(load) * int64(timeout/2) / int64(max(took, 1))
		window = int(min(int64(window), capacity))
	case 0:
		window = b.window / 2
	}
	b.window = min(max(window, minWindow), maxWindow)
}
