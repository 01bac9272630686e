// Package withdraw removes the claims that a Locker no longer wants, in the background.
package withdraw

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/renewal"
	"github.com/redlatch/redlatch/lease"
)

// MaxDelay is how long a failed acquisition waits for its claim to be withdrawn, so that it leaves
// nothing in a healthy store when it returns.
const MaxDelay = 25 * time.Millisecond

// GroupSize limits the calls that a worker sends together. All workers then send about as many as a
// store admits joins.
type GroupSize int

const (
	// Batched is for a store that combines the calls for one name.
	Batched GroupSize = 32

	// Pooled is for a store that takes a connection for each call.
	Pooled GroupSize = 3
)

const (
	// retryInterval is short so that stale claims disappear soon after the store recovers.
	retryInterval = 100 * time.Millisecond
	retryWorkers  = 8

	// maxPending limits memory use during an outage. Further failed acquisitions are not withdrawn:
	// they are the least likely to have reached the store, and expire there if they did.
	maxPending = 100_000

	// closeGrace is how long Close continues to retry while no call succeeds.
	closeGrace = 2 * time.Second
)

// Leave removes a claim from the store. It returns an error only if the call must be repeated.
type Leave func(ctx context.Context, name, id string, seal lease.Seal) error

// A Retrier removes claims that a failed acquisition or release may have left in the store. It
// retries each until the store acknowledges it or its lease must have expired. A few workers serve
// all claims, so an outage causes neither a goroutine per failure nor a burst of calls at its end.
//
// A store adds the claims of one name in batches. They must leave in batches too, or abandoned claims
// fill its queue. A worker therefore sends a name's fresh withdrawals together.
type Retrier struct {
	leave     Leave
	latency   *renewal.Latency
	groupSize GroupSize
	work      sync.WaitGroup

	mu      sync.Mutex
	pending list.List // of *pendingRelease
	workers int
	stopAt  lease.Instant // 0 until Close is called

	// fresh has each name's untried withdrawals, in the order of pending. It omits those that were
	// pending during an outage.
	fresh  map[string][]*list.Element
	outage bool // the latest call failed, and not because the store was busy
}

type pendingRelease struct {
	values   context.Context
	name, id string
	seal     func(now lease.Instant) lease.Seal
	expires  lease.Instant
	due      lease.Instant
	failures int
	tried    chan struct{} // closed after the first call of a withdrawal; nil for a release or a retry
}

func (p *pendingRelease) isUntriedWithdrawal() bool { return p.tried != nil }

func noSeal(lease.Instant) lease.Seal { return lease.Seal{} }

// NewRetrier returns a Retrier that calls leave, with timeouts that suit the store's latency.
func NewRetrier(leave Leave, latency *renewal.Latency, groupSize GroupSize) *Retrier {
	return &Retrier{leave: leave, latency: latency, groupSize: groupSize, fresh: make(map[string][]*list.Element)}
}

// Withdraw removes the claim of a failed acquisition, and waits briefly for the first call. The
// returned channel is closed after that call, unless the withdrawal is dropped.
func (r *Retrier) Withdraw(values context.Context, name, id string, expires lease.Instant) <-chan struct{} {
	// A slow Join may have been applied long after it was sent, so allow time for one call.
	expires = max(expires, elapsed.Now().Add(lease.ReleaseTimeout(r.latency.Latest())))
	tried := make(chan struct{})
	r.mu.Lock()
	if r.pending.Len() < maxPending {
		r.add(&pendingRelease{values: values, name: name, id: id, seal: noSeal, expires: expires, tried: tried})
	}
	r.mu.Unlock()
	Await(tried)
	return tried
}

// Release continues a release that got no response. seal returns the seal for a call that is sent now.
func (r *Retrier) Release(values context.Context, name, id string, seal func(now lease.Instant) lease.Seal, expires lease.Instant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(&pendingRelease{values: values, name: name, id: id, seal: seal, expires: expires})
}

// Await waits up to MaxDelay for done, unless it is nil.
func Await(done <-chan struct{}) {
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(MaxDelay):
	}
}

func (r *Retrier) add(p *pendingRelease) {
	if r.stopAt != 0 {
		return // an Unlock that is repeated after Close must not start a goroutine
	}
	e := r.pending.PushBack(p)
	if p.isUntriedWithdrawal() && !r.outage {
		r.fresh[p.name] = append(r.fresh[p.name], e)
	}
	if r.workers < retryWorkers {
		r.workers++
		r.work.Go(r.run)
	}
}

func (r *Retrier) run() {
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
func (r *Retrier) next() []*pendingRelease {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := r.pending.Front()
	if stopped := r.stopAt != 0 && elapsed.Now() >= r.stopAt; stopped || oldest == nil {
		r.workers--
		return nil
	}
	p := r.pending.Remove(oldest).(*pendingRelease)
	group, fresh := []*pendingRelease{p}, r.fresh[p.name]
	for ; len(fresh) > 0 && len(group) < int(r.groupSize); fresh = fresh[1:] {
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
func (r *Retrier) try(p *pendingRelease) error {
	time.Sleep(p.due.Sub(elapsed.Now()))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.values), lease.ReleaseTimeout(r.latency.Latest()))
	defer cancel()
	err := r.leave(ctx, p.name, p.id, p.seal(elapsed.Now()))
	if p.isUntriedWithdrawal() {
		close(p.tried)
	}
	return err
}

// settle records the result of try.
func (r *Retrier) settle(p *pendingRelease, err error) {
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

// Close waits for the pending releases as long as the store keeps responding.
func (r *Retrier) Close() {
	r.mu.Lock()
	r.stopAt = elapsed.Now().Add(closeGrace)
	r.mu.Unlock()
	r.work.Wait()
}

// Len returns how many entries the Retrier keeps.
func (r *Retrier) Len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.fresh) + r.pending.Len()
}
