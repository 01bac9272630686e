package degrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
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
	result, err := f(limited)
	if !driver.Outage(err) {
		s.responses.Add(1)
		return result, err
	}
	if expired(limited) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		s.startProbing()
	}
	s.withLock(func() { down = s.down }) // a probe may have finished during the call
	if down == nil && expired(ctx) {
		return none, &driver.Fault{Kind: driver.Unavailable, Err: cmp.Or(ctx.Err(), context.DeadlineExceeded)}
	}
	return none, fmt.Errorf("%w: %w", errPrimaryDown, err)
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
		for !s.probe() && elapsed.Pause(s.ctx, pollInterval()) {
		}
	})
}

// probe reports whether the primary responds, to the probe or to any other call. It withdraws an
// unused claim, because a server that cannot write may still serve reads.
func (s *Store) probe() (responded bool) {
	s.mu.Lock()
	name, before := s.latest, s.responses.Load()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.ctx, s.o.Patience)
	defer cancel()
	id := lease.NewID()
	_, err := s.primary.Leave(ctx, name, id, 0, lease.Seal{})
	if driver.Outage(err) && !expired(ctx) { // a store need not repeat a Leave that meets a stale connection
		_, err = s.primary.Leave(ctx, name, id, 0, lease.Seal{})
	}
	if !driver.Outage(err) || s.responses.Load() != before {
		err = nil
	}
	s.withLock(func() { s.down, s.probing = err, err != nil })
	return err == nil
}

// expired reports whether ctx has ended or its deadline has passed. A connection with the same
// deadline can time out slightly before ctx does.
func expired(ctx context.Context) bool {
	end, has := ctx.Deadline()
	return ctx.Err() != nil || has && !time.Now().Before(end)
}
