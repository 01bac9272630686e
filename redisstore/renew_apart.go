package redisstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

const (
	// pipelineStall is how much longer than usual a pipeline of renewals may take before its names
	// are also sent apart.
	pipelineStall = 250 * time.Millisecond

	// apartCalls limits those calls per pipeline. Each one that hangs occupies a connection until the
	// client's read timeout.
	apartCalls = 4

	// stallMemory is how long a name that hung is remembered.
	stallMemory = time.Minute
)

// renewOrSplit renews refs in one pipeline and, if that stalls, also one by one. A sharding proxy
// responds in order, so one name on a hung shard blocks the names on all others.
func (s *Store) renewOrSplit(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if len(refs) == 1 {
		return s.renewSome(ctx, refs)
	}
	delay := pipelineStall
	if deadline, ok := ctx.Deadline(); ok {
		delay = min(delay, time.Until(deadline)/2)
	}
	apartCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	apart := make(chan []driver.Outcome, 1)
	began, usual := elapsed.Now(), s.stalls.usual.Load()
	split := time.AfterFunc(time.Duration(usual)+delay, func() { apart <- s.renewApart(apartCtx, refs) })
	outcomes := s.renewSome(ctx, refs)
	if slices.ContainsFunc(outcomes, func(out driver.Outcome) bool { return out.Err != nil && protocol.ServerCode(out.Err) == "" }) {
		s.stalls.usual.CompareAndSwap(usual, usual/2) // or one slow response could prevent all splits
	} else { // every name got a response
		s.stalls.usual.Store(int64(elapsed.Now().Sub(began)))
		cancel()
	}
	if split.Stop() {
		return outcomes
	}
	for i, out := range <-apart {
		if outcomes[i].Err != nil && out.Err == nil {
			outcomes[i] = out
		}
	}
	return outcomes
}

// renewApart renews each of refs with its own call, until ctx ends.
func (s *Store) renewApart(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := make([]driver.Outcome, len(refs))
	order := s.stalls.order(refs)
	batch.Limited(apartCalls, len(order), func(n int) {
		i := order[n]
		outcomes[i].Err = ctx.Err()
		if outcomes[i].Err != nil {
			return
		}
		outcomes[i] = s.renewSome(ctx, refs[i:i+1])[0]
		if outcomes[i].Err != nil {
			s.stalls.add(refs[i].Name)
		}
	})
	return outcomes
}

// A stallLog records when a name's own renewal last failed, so that the names that hang do not use
// up every attempt before the others are tried.
type stallLog struct {
	// usual is the time.Duration of the last pipeline that got all responses. On a slow network, a
	// split of every pipeline would exhaust the client's pool.
	usual atomic.Int64

	mu   sync.Mutex
	last map[string]lease.Instant
}

func (l *stallLog) add(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == nil {
		l.last = make(map[string]lease.Instant)
	}
	l.last[name] = elapsed.Now()
}

// order returns the indexes of refs, with the names that failed most recently at the end.
func (l *stallLog) order(refs []driver.Ref) []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := elapsed.Now()
	maps.DeleteFunc(l.last, func(_ string, at lease.Instant) bool { return now.Sub(at) > stallMemory })
	order := make([]int, len(refs))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(l.last[refs[a].Name], l.last[refs[b].Name]) })
	return order
}
