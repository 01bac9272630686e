package engine

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// remote is a Reserver whose calls take effect in the middle of a round trip.
type remote struct {
	*memory
	roundTrip time.Duration
}

func (r remote) call(ctx context.Context, f func()) error {
	if elapsed.Pause(ctx, r.roundTrip/2) {
		f()
		elapsed.Pause(ctx, r.roundTrip/2)
	}
	return ctx.Err()
}

func (r remote) Load(ctx context.Context, name string) (rec Record, err error) {
	err = r.call(ctx, func() { rec, _ = r.memory.Load(ctx, name) })
	return rec, err
}

func (r remote) Swap(ctx context.Context, old, next Record) (swapped bool, err error) {
	err = r.call(ctx, func() { swapped, _ = r.memory.Swap(ctx, old, next) })
	return swapped, err
}

func (r remote) Reserve(ctx context.Context, name string, version int64) error {
	return r.call(ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if rec, ok := r.records[name]; ok {
			rec.Version = max(rec.Version, version)
			r.records[name] = rec
		}
	})
}

func reader(ttl time.Duration) lease.Claim {
	return lease.Claim{ID: lease.NewID(), TTL: ttl, Mode: lease.Shared}
}

// keepReading acquires and releases read locks until the test ends.
func keepReading(t *testing.T, s *Store) {
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	work.Go(func() {
		for t.Context().Err() == nil {
			c := reader(long)
			_, _ = s.Join(t.Context(), name, c)
			_, _ = s.Leave(t.Context(), name, c.ID, 0, lease.Seal{})
		}
	})
}

func TestSlowClientIsNotStarved(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		others         int
		near, far, max time.Duration
	}{
		{1, ms, 4 * ms, 500 * ms},
		{1, ms, 30 * ms, 500 * ms},
		{1, 10 * ms, 900 * ms, 4500 * ms},
		{8, 20 * ms, 300 * ms, 15 * time.Second}, // the others make reservations too
	} {
		t.Run(fmt.Sprint(c.others, " at ", c.near, " and one at ", c.far), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory(0)
				far, holder := newStore(t, remote{m, c.far}), reader(long)
				join(t, far, holder, lease.Held)
				for range c.others {
					keepReading(t, newStore(t, remote{m, c.near}))
				}
				for range 5 {
					ctx, cancel := context.WithTimeout(t.Context(), c.max+ms)
					_, err := far.Join(ctx, name, holder)
					cancel()
					must(t, err)
				}
			})
		})
	}
}

func TestAbandonedReservationCostsNoLock(t *testing.T) {
	for _, c := range []struct{ ttl, timeout, max time.Duration }{
		{long, long, 2100 * time.Millisecond},
		{300 * time.Millisecond, long, 120 * time.Millisecond},
		{long, 100 * time.Millisecond, 90 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := remote{newMemory(0), time.Millisecond}
			s, holder := newStore(t, b), claim(c.ttl)
			join(t, s, holder, lease.Held)
			must(t, b.Reserve(t.Context(), name, holderReserved-1))

			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			start := time.Now()
			_, err := s.Join(ctx, name, claim(long))
			must(t, err)
			renew(t, s, holder, lease.Held)
			if took := time.Since(start); took < c.max/4 || took > c.max {
				t.Errorf("with a lease of %v and a timeout of %v, two writes took %v", c.ttl, c.timeout, took)
			}
		})
	}
}

func TestAbandonedReservationOfAHolderCostsNoLock(t *testing.T) {
	for _, ttl := range []time.Duration{300 * time.Millisecond, long} {
		synctest.Test(t, func(t *testing.T) {
			b := remote{newMemory(0), time.Millisecond}
			s, holder := newStore(t, b), claim(ttl)
			join(t, s, holder, lease.Held)
			must(t, b.Reserve(t.Context(), name, holderReserved))

			ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout/2)
			defer cancel()
			_, err := s.Join(ctx, name, claim(long))
			must(t, err)
			must(t, b.Reserve(t.Context(), name, holderReserved))
			renew(t, s, holder, lease.Held)
		})
	}
}

// The reservation can be that of an earlier attempt at the release, which timed out.
func TestAbandonedReservationOfAHolderDoesNotBlockItsRelease(t *testing.T) {
	for _, holders := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			b := remote{newMemory(0), time.Millisecond}
			s, holder := newStore(t, b), reader(long)
			join(t, s, holder, lease.Held)
			for range holders - 1 {
				join(t, s, reader(long), lease.Held)
			}
			must(t, b.Reserve(t.Context(), name, holderReserved))

			ctx, cancel := context.WithTimeout(t.Context(), lease.ReleaseTimeout(0))
			defer cancel()
			_, err := s.Leave(ctx, name, holder.ID, 0, lease.Seal{})
			must(t, err)
		})
	}
}

func TestSoleHoldersReleaseYieldsToNoOtherHolder(t *testing.T) {
	var q lease.Queue
	for range 2 {
		_, err := q.Join(claim(long), time.Now())
		must(t, err)
	}
	if limit := new(update).limitsFor(&q).perHolderInRelease; limit != 0 {
		t.Errorf("the release yields for %v", limit)
	}
}

func TestUnneededReservationIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(0)
		near, far := newStore(t, remote{m, 0}), newStore(t, remote{m, 100 * time.Millisecond})
		holder, try := claim(long), claim(long)
		try.NoWait = true
		var work sync.WaitGroup
		work.Go(func() { join(t, far, try, lease.Busy) })
		time.Sleep(100 * time.Millisecond) // it has read a free lock
		join(t, near, holder, lease.Held)
		work.Wait()

		start := time.Now()
		renew(t, near, holder, lease.Held)
		if took := time.Since(start); took > 0 {
			t.Errorf("the renewal waited for %v", took)
		}
	})
}

// reserveCounter counts the calls to Reserve.
type reserveCounter struct {
	remote

	calls *atomic.Int64
}

func (r reserveCounter) Reserve(ctx context.Context, name string, version int64) error {
	r.calls.Add(1)
	return r.remote.Reserve(ctx, name, version)
}

func TestHigherReservationIsNotChallenged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := reserveCounter{remote: remote{newMemory(0), time.Millisecond}, calls: new(atomic.Int64)}
		s := newStore(t, b)
		join(t, s, claim(long), lease.Held)
		must(t, b.remote.Reserve(t.Context(), name, math.MaxInt64))
		join(t, s, claim(long), lease.Waiting)
		if calls := b.calls.Load(); calls != 0 {
			t.Errorf("%d calls to Reserve, which cannot succeed", calls)
		}
	})
}

// Other clients wait for the write that follows a reservation.
func TestReservedWritePrecedesABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(0)
		far, err := New(remote{m, 100 * time.Millisecond}, Options{MaxCalls: 1})
		must(t, err)
		defer far.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var work sync.WaitGroup
		work.Go(func() {
			if _, err := far.Join(ctx, name, claim(long)); err != nil {
				t.Errorf("Join failed with %v", err)
			}
		})
		time.Sleep(100 * time.Millisecond) // it has read a free lock
		join(t, newStore(t, m), claim(long), lease.Held)
		must(t, far.calls.acquire(ctx, true)) // takes the only slot after the conflict
		work.Wait()
	})
}
