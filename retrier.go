package redlatch

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/renewal"
	"github.com/redlatch/redlatch/lease"
)

const (
	// retryInterval is short so that stale claims disappear soon after the store recovers.
	retryInterval = 100 * time.Millisecond
	retryWorkers  = 8

	// maxPending limits memory use during an outage. Further failed acquisitions are not withdrawn:
	// they are the least likely to have reached the store, and expire there if they did.
	maxPending = 100_000

	// withdrawalWait is how long a failed acquisition waits for its claim to be withdrawn, so that
	// it leaves nothing in a healthy store when it returns.
	withdrawalWait = 25 * time.Millisecond

	// closeGrace is how long Close continues to retry while no call succeeds.
	closeGrace = 2 * time.Second
)

// releaseRetrier removes claims that a failed acquisition or release may have left in the store. It
// retries each until the store acknowledges it or its lease must have expired. A few workers serve
// all claims, so an outage causes neither a goroutine per failure nor a burst of calls at its end.
type releaseRetrier struct {
	store   driver.Store
	latency *renewal.Latency
	work    sync.WaitGroup

	mu      sync.Mutex
	pending list.List // of *pendingRelease
	workers int
	stopAt  lease.Instant // 0 until close is called
}

type pendingRelease struct {
	values   context.Context
	name, id string
	seal     sealRequest
	expires  lease.Instant
	due      lease.Instant
	failures int
	tried    chan struct{} // if not nil, closed after the first call
}

// withdraw removes the claim of a failed acquisition, and waits briefly for the first call.
func (r *releaseRetrier) withdraw(values context.Context, name, id string, expires lease.Instant) {
	// A slow Join may have been applied long after it was sent, so allow time for one call.
	expires = max(expires, elapsed.Now().Add(lease.ReleaseTimeout(r.latency.Latest())))
	tried := make(chan struct{})
	r.mu.Lock()
	if r.pending.Len() < maxPending {
		r.add(&pendingRelease{values: values, name: name, id: id, expires: expires, tried: tried})
	}
	r.mu.Unlock()
	awaitWithdrawal(tried)
}

// release continues a release that got no response.
func (r *releaseRetrier) release(values context.Context, name, id string, seal sealRequest, expires lease.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(&pendingRelease{values: values, name: name, id: id, seal: seal, expires: expires})
}

// awaitWithdrawal waits up to withdrawalWait for done, unless it is nil.
func awaitWithdrawal(done <-chan struct{}) {
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(withdrawalWait):
	}
}

func (r *releaseRetrier) add(p *pendingRelease) {
	if r.stopAt != 0 {
		return // an Unlock that is repeated after Close must not start a goroutine
	}
	r.pending.PushBack(p)
	if r.workers < retryWorkers {
		r.workers++
		r.work.Go(r.run)
	}
}

func (r *releaseRetrier) run() {
	for p := r.next(); p != nil; p = r.next() {
		time.Sleep(p.due.Sub(elapsed.Now()))
		done := r.try(p)
		r.mu.Lock()
		if !done {
			r.pending.PushBack(p)
		} else if r.stopAt != 0 {
			r.stopAt = elapsed.Now().Add(closeGrace)
		}
		r.mu.Unlock()
	}
}

// next returns the next release worth trying, or nil if the worker must exit.
func (r *releaseRetrier) next() *pendingRelease {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := elapsed.Now()
	for r.pending.Len() > 0 && (r.stopAt == 0 || now < r.stopAt) {
		if p := r.pending.Remove(r.pending.Front()).(*pendingRelease); now < p.expires {
			return p
		}
	}
	r.workers--
	return nil
}

// try sends one Leave and reports whether the store's response is final.
func (r *releaseRetrier) try(p *pendingRelease) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.values), lease.ReleaseTimeout(r.latency.Latest()))
	defer cancel()
	st, err := r.store.Leave(ctx, p.name, p.id, 0, p.seal.at(elapsed.Now()))
	if err == nil {
		ackTakeover(ctx, r.store, p.name, p.id, st.Seal)
	}
	if p.tried != nil {
		close(p.tried)
	}
	applied := err == nil || driver.Done(err)
	if applied || driver.Closed(err) || !errors.Is(storeError(ctx, err), ErrUnavailable) {
		return true
	}
	p.failures++
	p.tried, p.due = nil, elapsed.Now().Add(min(renewal.Backoff(p.failures), retryInterval))
	return false
}

// close waits for the pending releases as long as the store keeps responding.
func (r *releaseRetrier) close() {
	r.mu.Lock()
	r.stopAt = elapsed.Now().Add(closeGrace)
	r.mu.Unlock()
	r.work.Wait()
}
