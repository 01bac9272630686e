package etcdstore

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

type leaveRequest struct {
	id     string
	ticket uint64
	seal   lease.Seal
}

// Leave implements [driver.Store]. A plain release only deletes keys, which etcd allows even when it
// has exceeded its quota.
func (s *Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return s.backlog.Update(ctx, func() (lease.Standing, error) { return s.leave(ctx, name, id, ticket, seal) })
}

func (s *Store) leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (st lease.Standing, err error) {
	if err := s.checkOpen(ctx); err != nil {
		return lease.Standing{}, err
	}
	k := s.keyspace(name)
	own := s.drop(k, id)
	if own != nil && own.held() && ticket == 0 && !seal.Closed() && seal.By == "" {
		st, err = s.release(ctx, &own.claimState)
	}
	if err == nil && st.State == lease.Gone {
		st, err = s.leaves.Do(ctx, k, leaveRequest{id: id, ticket: ticket, seal: seal})
	}
	if err != nil {
		return lease.Standing{}, err
	}
	if own != nil && st.State != lease.Gone {
		s.leases.put(own.leases().grant)
	}
	if st.State == lease.Held && seal.By != "" {
		s.Tell(driver.Notice{Name: name, ID: id, Seal: seal})
	}
	s.waiting.Wake(id)
	st.Once = true
	return waitlist.Dated(st, elapsed.Now()), nil
}

// release deletes a held claim without reading the queue. The result is Held or Gone.
func (s *Store) release(ctx context.Context, c *claimState) (lease.Standing, error) {
	result, err := call(ctx, s, func(ctx context.Context) (clientv3.OpResponse, error) {
		return s.client.Do(ctx, c.remove(c.keys))
	})
	if err != nil {
		return lease.Standing{}, err
	}
	resp := result.Del()
	s.observeTerm(resp.Header)
	// A claim without its liveness key has expired, unless the leader has changed.
	leaderChanged := resp.Header.RaftTerm != c.Term
	if resp.Deleted == 2 || (resp.Deleted == 1 && leaderChanged) {
		s.spans.released(c.keys, c.token.Ticket)
		return lease.Standing{State: lease.Held, Ticket: c.token.Ticket}, nil
	}
	return lease.Standing{State: lease.Gone}, nil
}

// leaveBatch applies the requests in one transaction, retrying while other clients change the lock.
func (s *Store) leaveBatch(ctx context.Context, k keyspace, reqs []leaveRequest) ([]lease.Standing, error) {
	return withLeases(s, func() ([]lease.Standing, error) {
		for attempt := 0; ; attempt++ {
			v, err := s.read(ctx, k)
			if err != nil {
				return nil, err
			}
			plan := s.planLeaves(ctx, v, reqs)
			ok, err := s.commitLeavesInTime(ctx, plan)
			if errors.Is(err, rpctypes.ErrNoSpace) && len(plan.unjoined) > 0 {
				clear(plan.unjoined) // a late join cannot be written either
				ok, err = s.commitLeavesInTime(ctx, plan)
			}
			if ok || err != nil {
				return plan.results, err
			}
			if err := backoff(ctx, attempt); err != nil {
				return nil, err
			}
		}
	})
}

// commitLeavesInTime is commitLeaves after a successful read. A write cannot be hedged, so if it may
// have gone to a member that hangs, it fails early and leaves the caller time to try another.
func (s *Store) commitLeavesInTime(ctx context.Context, p *leavePlan) (bool, error) {
	latency := time.Duration(s.writeLatency.Load())
	if latency == 0 || len(s.client.Endpoints()) < 2 {
		return s.commitLeaves(ctx, p)
	}
	limited, cancel := context.WithTimeout(ctx, lease.ReleaseTimeout(latency))
	defer cancel()
	ok, err := s.commitLeaves(limited, p)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return false, &driver.Fault{Kind: driver.Unavailable, Err: err, Crowded: true} // the read got a response
	}
	return ok, err
}
