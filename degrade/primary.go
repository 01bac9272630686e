package degrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// errPrimaryDown indicates an outage of the primary.
var errPrimaryDown = errors.New("the primary store is unavailable")

// callPrimary calls f, which concerns name, unless the primary is known to be down. It returns
// errPrimaryDown for an outage, and the primary's own error for a rejection. The end of ctx does not
// count as an outage.
func callPrimary[T any](s *Store, ctx context.Context, name string, f func(ctx context.Context) (T, error)) (T, error) {
	var none T
	s.mu.Lock()
	s.latest = name
	down := s.down
	s.mu.Unlock()
	if down != nil {
		return none, fmt.Errorf("%w: %w", errPrimaryDown, down)
	}
	limited, cancel := context.WithTimeout(ctx, s.o.Patience)
	defer cancel()
	var alive atomic.Bool // a second call got a response, so only this call's connection is silent
	defer time.AfterFunc(s.o.Patience/2, func() { alive.Store(s.ping(limited, name) == nil) }).Stop()
	result, err := persist(limited, f)
	if driver.Outage(err) && alive.Load() {
		err = &driver.Fault{Err: err, Unrecognized: true}
	}
	if !driver.Outage(err) {
		s.responses.Add(1)
		return result, err
	}
	if expired(limited) || timedOut(err) {
		s.startProbing()
	}
	s.withLock(func() { down = s.down }) // a probe may have finished during the call
	if down == nil && expired(ctx) {
		return none, &driver.Fault{Kind: driver.Unavailable, Err: cmp.Or(ctx.Err(), context.DeadlineExceeded)}
	}
	return none, fmt.Errorf("%w: %w", errPrimaryDown, err)
}

// persist calls f, and repeats it until ctx ends for as long as it times out. A client's own, shorter
// timeout does not prove an outage.
func persist[T any](ctx context.Context, f func(ctx context.Context) (T, error)) (T, error) {
	result, err := f(ctx)
	for driver.Outage(err) && timedOut(err) {
		slept := elapsed.Pause(ctx, elapsed.PollInterval())
		if !slept {
			break
		}
		previous := err
		result, err = f(ctx)
		if err != nil && expired(ctx) {
			return result, previous // the last attempt was cut short
		}
		if st, ok := any(&result).(*lease.Standing); ok {
			st.Once, st.Repeated = false, true
		}
	}
	return result, err
}

func timedOut(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// ping withdraws an unused claim, because a server that cannot write may still serve reads.
func (s *Store) ping(ctx context.Context, name string) error {
	id := lease.NewID()
	leave := func(ctx context.Context) (lease.Standing, error) {
		return s.primary.Leave(ctx, name, id, 0, lease.Seal{})
	}
	_, err := persist(ctx, leave)
	if driver.Outage(err) && !expired(ctx) { // a store need not repeat a Leave that meets a stale connection
		_, err = persist(ctx, leave)
	}
	return err
}

// startProbing probes the primary in the background until it responds. A probe has its full time, so
// it also finds an outage for callers whose deadlines are too short for that.
func (s *Store) startProbing() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed || s.probing {
		return
	}
	s.probing = true
	s.work.Go(func() {
		for {
			responded := s.probe()
			if responded {
				return
			}
			slept := elapsed.Pause(s.ctx, elapsed.PollInterval())
			if !slept {
				return
			}
		}
	})
}

// probe reports whether the primary responds, to the probe or to any other call.
func (s *Store) probe() (responded bool) {
	s.mu.Lock()
	name, before := s.latest, s.responses.Load()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.ctx, s.o.Patience)
	defer cancel()
	err := s.ping(ctx, name)
	if !driver.Outage(err) || s.responses.Load() != before {
		err = nil
	}
	s.withLock(func() { s.down, s.probing = err, err != nil })
	return err == nil
}

// expired reports whether ctx has ended or its deadline has passed.
func expired(ctx context.Context) bool { return elapsed.CatchUp(ctx) || ctx.Err() != nil }
