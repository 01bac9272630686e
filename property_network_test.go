package redlatch_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// longestDelay is how long a network can delay a request or a notification.
const longestDelay = 300 * time.Millisecond

// A network connects one process to a store, and can lose or delay its calls. A request that has been
// sent takes effect even if its caller gives up.
type network struct {
	driver.Store

	roundTrip time.Duration

	mu     sync.Mutex
	random *rand.Rand
	lossy  bool            // some calls fail
	down   bool            // all calls are refused
	left   map[string]bool // the claims whose Leave has arrived
	polls  []time.Time     // when a claim that polls was refused

	abandoned   []time.Time   // when a join returned after its caller had given up
	longestWait time.Duration // the longest limit of the process's calls so far
}

// A callFault is what a network does to one call.
type callFault struct {
	losesRequest, losesResponse bool
	hangs                       bool // a loss is not reported
	delay                       time.Duration
}

func (n *network) set(lossy, down bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lossy, n.down = lossy, down
}

func (n *network) nextFault() (f callFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down || !n.lossy {
		return callFault{losesRequest: n.down}
	}
	switch n.random.IntN(30) {
	case 0:
		f.losesRequest = true
	case 1:
		f.losesResponse = true
	case 2:
		f.delay = upTo(n.random, longestDelay)
	}
	f.hangs = n.random.IntN(4) == 0
	return f
}

// errNotSent is the error of a lost request whose loss is reported.
var errNotSent = fmt.Errorf("not sent: %w", errDown)

// send runs request at the other end of the network.
func send[T any](ctx context.Context, n *network, request func(context.Context) (T, error)) (none T, _ error) {
	type response struct {
		value T
		err   error
	}
	fault, responded := n.nextFault(), make(chan response, 1)
	go func() {
		time.Sleep(n.roundTrip/2 + fault.delay)
		var r response
		if !fault.losesRequest {
			r.value, r.err = request(context.WithoutCancel(ctx))
		}
		if fault.losesRequest || fault.losesResponse {
			if fault.hangs {
				return
			}
			r = response{err: errDown}
			if fault.losesRequest {
				r.err = errNotSent
			}
		}
		time.Sleep(n.roundTrip / 2)
		responded <- r
	}()
	select {
	case r := <-responded:
		return r.value, r.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// Join rejects a copy that its claim's Leave has overtaken. A store may accept one, and the claim
// then stays for its TTL, which no Locker can prevent.
func (n *network) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	sent := elapsed.Now()
	st, err := send(ctx, n, func(ctx context.Context) (lease.Standing, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.left[c.ID] {
			return lease.Standing{State: lease.Left}, nil
		}
		st, err := n.Store.Join(ctx, name, c)
		n.left[c.ID] = c.Final && st.State == lease.Busy
		if c.Patience != nil && st.State == lease.Busy {
			n.polls = append(n.polls, time.Now())
		}
		return st, err
	})
	if c.Abandoned != nil && c.Abandoned() {
		n.recordAbandonedJoin()
	}
	st.Asked, st.NoEffect = sent, errors.Is(err, errNotSent)
	return st, err
}

func (n *network) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return send(ctx, n, func(ctx context.Context) (lease.Standing, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.left[id] = true
		return n.Store.Leave(ctx, name, id, ticket, seal)
	})
}

func (n *network) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes, err := send(ctx, n, func(ctx context.Context) ([]driver.Outcome, error) { return n.Store.Renew(ctx, refs), nil })
	for err != nil && len(outcomes) < len(refs) {
		outcomes = append(outcomes, driver.Outcome{Err: err})
	}
	return outcomes
}

func (n *network) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	st, err := n.Store.Wait(ctx, name, id, rev)
	fault := n.nextFault()
	if !elapsed.Pause(ctx, n.roundTrip/2+fault.delay) {
		return lease.Standing{}, ctx.Err()
	}
	if fault.losesRequest || fault.losesResponse {
		return lease.Standing{}, errDown
	}
	return st, err
}

// pollPause returns the longest time between two calls of a claim that polls.
func (n *network) pollPause() time.Duration { return 2 * max(10*ms+8*n.roundTrip, n.longestWait/10) }

func (n *network) recordWait(limit time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.longestWait = max(n.longestWait, limit)
}

// polledBetween reports whether a claim was between two polls at some time in the interval.
func (n *network) polledBetween(from, to time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.polls, func(at time.Time) bool { return !at.After(to) && !at.Add(n.pollPause()+n.roundTrip).Before(from) })
}

func (n *network) recordAbandonedJoin() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.abandoned = append(n.abandoned, time.Now())
}

// abandonedBetween reports whether a join returned to no caller at some time in the interval.
func (n *network) abandonedBetween(from, to time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.abandoned, func(at time.Time) bool { return !at.Before(from) && !at.After(to) })
}

// upTo returns a random duration from 0 to limit.
func upTo(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit) + 1))
}
