package engine

import (
	"context"
	"sort"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	// pollStep is the shortest expected time for a waiter to acquire and release the lock.
	pollStep = 2 * time.Millisecond

	// minPollSteps is the interval of the first waiter, in units of pollStep.
	minPollSteps = 2

	// pollsPerWait limits the delay from polling to this fraction of the time spent waiting.
	pollsPerWait = 8
)

// Wait implements [driver.Store]. One waiter polls for all that wait for the name in this Store.
// It polls often while it advances in the queue, and slows down to [Options.Poll] when it does not.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	var waitersAhead atomic.Int64 // an abandoned poll can still be running
	poll := func(r *record.Record) (driver.Outcome, bool) {
		q := &r.Queue
		st := q.Standing(id, q.Now)
		holders := sort.Search(len(q.Claims), func(i int) bool { return !q.Claims[i].Held() })
		waitersAhead.Store(int64(max(st.Ahead-holders, 0)))
		changed := waitlist.Dated(st, 0).Rev != rev
		return driver.Outcome{Standing: st}, changed && st.State != lease.Waiting
	}
	ahead, moved := 0, driver.Now()
	return s.waiting.Wait(ctx, name, id, rev, func(ctx context.Context) (lease.Standing, time.Duration, error) {
		out := s.submit(name, &request{ctx: ctx, ops: []operation{poll}})[0]
		if out.Ahead != ahead {
			ahead, moved = out.Ahead, driver.Now()
		}
		again := max(time.Duration(minPollSteps+waitersAhead.Load())*pollStep, driver.Now().Sub(moved)/pollsPerWait)
		return out.Standing, min(again, s.o.Poll), out.Err
	})
}
