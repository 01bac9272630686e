package drivertest

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// ErrLost is the error of a call that a [Faulty] drops. It is wrapped in a [driver.Fault] of kind
// Unavailable.
var ErrLost = errors.New("the call was lost")

// Faults configures a [Faulty]. The first four fields are probabilities from 0 to 1, and the first
// three are mutually exclusive.
type Faults struct {
	LoseRequest float64 // the call does not reach the store
	LoseReply   float64 // the call is applied but returns ErrLost
	Late        float64 // the call returns ErrLost and is applied later
	Twice       float64 // the call is applied twice and returns the second response

	Delay time.Duration // maximum latency added to each call
	Lag   time.Duration // maximum delay of a late call
}

// Faulty wraps a Store to simulate an unreliable network: it drops, delays and duplicates calls,
// except Names and Features. It is safe for concurrent use, but the seed does not determine which
// of several concurrent calls fails.
//
// Like any store on such a network, Faulty must handle a join that got no response and arrives
// after the claim has been retried and released:
//
//	join   ------------ late ------------------.
//	join   -> held                              |
//	leave  -> was held                          v
//	                            the lock is held by an abandoned claim
//
// The server cannot know that a join is in flight. Faulty therefore repeats Leave until it finds no
// claim, which writes a tombstone. One repetition is not enough: with two joins in flight, it may
// remove the first while the second is still to arrive.
type Faulty struct {
	driver.Store

	mu     sync.Mutex
	faults Faults
	rand   *rand.Rand
	doubt  map[string]bool // IDs of claims with an unacknowledged join
	late   sync.WaitGroup
}

// NewFaulty returns a Faulty that wraps s and derives its random choices from seed.
func NewFaulty(s driver.Store, seed uint64, f Faults) *Faulty {
	return &Faulty{Store: s, faults: f, rand: rand.New(rand.NewPCG(seed, 1)), doubt: make(map[string]bool)}
}

// Set changes the faults for subsequent calls.
func (f *Faulty) Set(faults Faults) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.faults = faults
}

// Settle waits until all late calls have been applied. No call may start until it returns.
func (f *Faulty) Settle() { f.late.Wait() }

// Close calls Settle and closes the wrapped Store.
func (f *Faulty) Close() error {
	f.Settle()
	return f.Store.Close()
}

func (f *Faulty) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	var st lease.Standing
	var err error
	fault := f.call(ctx, func(ctx context.Context) { st, err = f.Store.Join(ctx, name, c) })
	if fault != nil {
		f.inDoubt(c.ID, true)
		return lease.Standing{}, fault
	}
	st.Once, st.NoEffect = false, false
	return st, err
}

// inDoubt reports whether the claim has an unacknowledged join. If now is true, it records one
// first.
func (f *Faulty) inDoubt(id string, now bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.doubt[id] = f.doubt[id] || now
	return f.doubt[id]
}

func (f *Faulty) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	var out []driver.Outcome
	refs = slices.Clone(refs) // a late call outlives the caller's slice
	fault := f.call(ctx, func(ctx context.Context) { out = f.Store.Renew(ctx, refs) })
	if fault == nil {
		return out
	}
	lost := make([]driver.Outcome, len(refs))
	for i := range lost {
		lost[i].Err = fault
	}
	return lost
}

func (f *Faulty) Leave(ctx context.Context, name, id string, ticket uint64, s lease.Seal) (lease.Standing, error) {
	var st lease.Standing
	var err error
	again := ticket == 0 && f.inDoubt(id, false)
	fault := f.call(ctx, func(ctx context.Context) {
		st, err = f.Store.Leave(ctx, name, id, ticket, s)
		for found := again; found && err == nil; {
			var repeated lease.Standing
			repeated, err = f.Store.Leave(ctx, name, id, ticket, s)
			found = repeated.State == lease.Held || repeated.State == lease.Waiting
		}
	})
	if fault != nil {
		return lease.Standing{}, fault
	}
	st.Once = false
	return st, err
}

func (f *Faulty) Wait(ctx context.Context, name, id string, rev uint64) (st lease.Standing, err error) {
	fault := f.once(ctx, func(ctx context.Context) { st, err = f.Store.Wait(ctx, name, id, rev) })
	if fault != nil {
		return lease.Standing{}, fault
	}
	return st, err
}

func (f *Faulty) Inspect(ctx context.Context, name string) (q lease.Queue, err error) {
	fault := f.once(ctx, func(ctx context.Context) { q, err = f.Store.Inspect(ctx, name) })
	if fault != nil {
		return lease.Queue{}, fault
	}
	return q, err
}

func (f *Faulty) Node(ctx context.Context) (n lease.Node, err error) {
	fault := f.once(ctx, func(ctx context.Context) { n, err = f.Store.Node(ctx) })
	if fault != nil {
		return lease.Node{}, fault
	}
	return n, err
}

// once injects faults into a read, for which late delivery and duplication have no effect.
func (f *Faulty) once(ctx context.Context, do func(context.Context)) error {
	return f.inject(ctx, do, func(n *Faults) { n.LoseRequest, n.Late, n.Twice = n.LoseRequest+n.Late, 0, 0 })
}

func (f *Faulty) call(ctx context.Context, do func(context.Context)) error {
	return f.inject(ctx, do, func(*Faults) {})
}

func (f *Faulty) inject(ctx context.Context, do func(context.Context), change func(*Faults)) error {
	f.mu.Lock()
	odds := f.faults
	change(&odds)
	roll, twice := f.rand.Float64(), f.rand.Float64() < odds.Twice
	delay, lag := f.below(odds.Delay), f.below(odds.Lag)
	f.mu.Unlock()

	lost := &driver.Fault{Kind: driver.Unavailable, Err: ErrLost}
	if delay > 0 {
		elapsed.Pause(ctx, delay)
	}
	switch {
	case roll < odds.LoseRequest:
		return lost
	case roll < odds.LoseRequest+odds.Late:
		// The caller does not read the results that do stores.
		f.late.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), hangTimeout)
			defer cancel()
			elapsed.Pause(ctx, lag)
			do(ctx)
		})
		return lost
	}
	do(ctx)
	if twice {
		do(ctx)
	}
	if roll < odds.LoseRequest+odds.Late+odds.LoseReply {
		return lost
	}
	return nil
}

func (f *Faulty) below(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return f.rand.N(d)
}
