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

	// These limit the calls that a worker sends together. All workers then send about as many as a
	// store admits joins. A store that takes a connection for each call gets the smaller groups.
	batchedGroupSize, pooledGroupSize = 32, 3

	// maxPending limits memory use during an outage. Further failed acquisitions are not withdrawn:
	// they are the least likely to have reached the store, and expire there if they did.
	maxPending = 100_000

	// closeGrace is how long Close continues to retry while no call succeeds.
	closeGrace = 2 * time.Second
)

// releaseRetrier removes claims that a failed acquisition or release may have left in the store. It
// retries each until the store acknowledges it or its lease must have expired. A few workers serve
// all claims, so an outage causes neither a goroutine per failure nor a burst of calls at its end.
//
// A store adds the claims of one name in batches. They must leave in batches too, or abandoned claims
// fill its queue. A worker therefore sends a name's fresh withdrawals together.
type releaseRetrier struct {
	store     driver.Store
	latency   *renewal.Latency
	groupSize int
	work      sync.WaitGroup

	mu      sync.Mutex
	pending list.List // of *pendingRelease
	workers int
	stopAt  lease.Instant // 0 until close is called

	// fresh has each name's untried withdrawals, in the order of pending. It omits those that were
	// pending during an outage.
	fresh  map[string][]*list.Element
	outage bool // the latest call failed, and not because the store was busy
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

// withdraw removes the claim of a failed acquisition, and waits briefly for the first call. The
// returned channel is closed after that call, unless the withdrawal is dropped.
func (r *releaseRetrier) withdraw(values context.Context, name, id string, expires lease.Instant) <-chan struct{} {
	// A slow Join may have been applied long after it was sent, so allow time for one call.
	expires = max(expires, elapsed.Now().Add(lease.ReleaseTimeout(r.latency.Latest())))
	tried := make(chan struct{})
	r.mu.Lock()
	if r.pending.Len() < maxPending {
		r.add(&pendingRelease{values: values, name: name, id: id, expires: expires, tried: tried})
	}
	r.mu.Unlock()
	awaitWithdrawal(tried)
	return tried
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
	e := r.pending.PushBack(p)
	if isWithdrawal := p.tried != nil; isWithdrawal && !r.outage {
		r.fresh[p.name] = append(r.fresh[p.name], e)
	}
	if r.workers < retryWorkers {
		r.workers++
		r.work.Go(r.run)
	}
}

func (r *releaseRetrier) run() {
	for group := r.next(); group != nil; group = r.next() {
		var calls sync.WaitGroup
		for _, p := range group {
			if elapsed.Now() < p.expires {
				calls.Go(func() { r.settle(p, r.try(p)) })
			}
		}
		calls.Wait()
	}
}

// next returns the oldest release and its companions, or nil if the worker must exit.
func (r *releaseRetrier) next() []*pendingRelease {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := r.pending.Front()
	if stopped := r.stopAt != 0 && elapsed.Now() >= r.stopAt; stopped || oldest == nil {
		r.workers--
		return nil
	}
	p := r.pending.Remove(oldest).(*pendingRelease)
	group, fresh := []*pendingRelease{p}, r.fresh[p.name]
	for ; len(fresh) > 0 && len(group) < r.groupSize; fresh = fresh[1:] {
		if fresh[0] != oldest {
			group = append(group, r.pending.Remove(fresh[0]).(*pendingRelease))
		}
	}
	r.fresh[p.name] = fresh
	if len(fresh) == 0 {
		delete(r.fresh, p.name)
	}
	return group
}

// try sends one Leave when it is due. It returns an error only if the call must be repeated.
func (r *releaseRetrier) try(p *pendingRelease) error {
	time.Sleep(p.due.Sub(elapsed.Now()))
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
		return nil
	}
	return err
}

// settle records the result of try.
func (r *releaseRetrier) settle(p *pendingRelease, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outage = err != nil && !driver.Crowded(err)
	if r.outage {
		clear(r.fresh)
	}
	if err != nil {
		p.failures++
		p.tried, p.due = nil, elapsed.Now().Add(min(renewal.Backoff(p.failures), retryInterval))
		r.pending.PushBack(p)
	} else if r.stopAt != 0 {
		r.stopAt = elapsed.Now().Add(closeGrace)
	}
}

// close waits for the pending releases as long as the store keeps responding.
func (r *releaseRetrier) close() {
	r.mu.Lock()
	r.stopAt = elapsed.Now().Add(closeGrace)
	r.mu.Unlock()
	r.work.Wait()
}
