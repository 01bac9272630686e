package etcdstore

import (
	"cmp"
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/lease"
)

// maxInspectedLeases limits the lease queries of one Inspect.
const maxInspectedLeases = 100

// Inspect implements [driver.Store]. It takes one read, and one lease query for each claim or seal.
// Claims after the first 100 are reported with their full TTL, which is an upper bound.
func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	return s.backlog.Inspect(ctx, func() (lease.Queue, error) { return s.inspect(ctx, name) })
}

func (s *Store) inspect(ctx context.Context, name string) (lease.Queue, error) {
	if err := s.checkOpen(ctx); err != nil {
		return lease.Queue{}, err
	}
	v, err := s.read(ctx, s.keyspace(name))
	if err != nil {
		return lease.Queue{}, err
	}
	if len(v.unverified) > 0 { // otherwise a dead holder is shown until the next join
		if settled, err := s.settle(ctx, v); err == nil { // fails for a read-only user
			v = settled
		}
	}
	return s.describe(ctx, v, maxInspectedLeases), nil
}

// describe returns the view's queue. It queries the leases of at most the given number of claims.
func (s *Store) describe(ctx context.Context, v *view, queries int) lease.Queue {
	q := v.queue()
	left := make([]time.Duration, len(q.Claims))
	batch.Each(min(len(left), queries), func(i int) { left[i] = s.leaseLeft(ctx, v.claims[q.Claims[i].ID]) })
	for i, e := range q.Claims {
		q.Claims[i].Expires = q.Now.Add(cmp.Or(left[i], e.TTL))
	}
	return *q
}

// leaseLeft returns the remaining time of a claim's lease, rounded down, or 0 if it is unknown.
func (s *Store) leaseLeft(ctx context.Context, c *storedClaim) time.Duration {
	if c == nil || !c.alive {
		return 0
	}
	status, err := s.leaseStatus(ctx, c.Lease)
	if err != nil {
		return 0
	}
	if c.endsByClock(status.term, status.cluster) {
		return min(status.left, c.TTL, max(c.reservedFor(time.Now()), time.Millisecond))
	}
	return min(status.left, c.TTL)
}
