package etcdstore

import (
	"context"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/internal/batch"
)

// unsettled reports whether the view has expired claims or an expired seal whose keys still exist.
// No grant may rely on such a view: after a leader change, or to a client with another clock, those
// keys would count again.
func (v *view) unsettled() bool { return len(v.expired) > 0 || v.seal.expired(v.now) }

// readSettled returns a view in which every expiry is committed or scheduled.
func (s *Store) readSettled(ctx context.Context, k keyspace) (*view, error) {
	v, err := s.read(ctx, k)
	if err != nil {
		return nil, err
	}
	return s.settle(ctx, v)
}

// settle is readSettled for a caller that already has a view.
func (s *Store) settle(ctx context.Context, v *view) (*view, error) {
	for v.unsettled() || len(v.unverified) > 0 {
		err := s.expire(ctx, v)
		if err == nil {
			v, err = s.read(ctx, v.keys)
		}
		if err != nil {
			return nil, err
		}
	}
	return v, nil
}

// expire deletes expired keys and starts the grace period of unverified claims, as far as one
// transaction allows. It changes nothing if one of the holders has replaced its lease.
func (s *Store) expire(ctx context.Context, v *view) error {
	unverified := v.unverified[:min(len(v.unverified), txnClaims)]
	t := txn{compare: make([]clientv3.Cmp, len(unverified)), then: make([]clientv3.Op, len(unverified))}
	err := batch.Parallel(len(unverified), func(i int) (err error) {
		t.compare[i] = unverified[i].unchanged(v.keys)
		t.then[i], err = s.endUnverified(ctx, v, *unverified[i])
		return err
	})
	if err != nil {
		return err
	}
	for _, c := range v.expired[:min(len(v.expired), txnClaims)] {
		t.require(c.unchanged(v.keys))
		t.do(c.remove(v.keys))
	}
	if v.seal.expired(v.now) {
		t.require(v.sealUnchanged())
		t.do(clientv3.OpDelete(v.keys.seal()))
	}
	_, err = s.commit(ctx, t)
	return err
}

// endUnverified returns an operation that removes an unverified claim once its holder no longer trusts it.
//
// One TTL from now always suffices, because a renewal fails without the liveness key. The retention
// lease can prove that less does: every renewal refreshes it, so the claim's own lease was due one
// TTL after the last refresh, and any trust ended one TTL after that.
func (s *Store) endUnverified(ctx context.Context, v *view, c storedClaim) (clientv3.Op, error) {
	idle, err := s.idleTime(ctx, c.Retention, v.term)
	if err != nil {
		return clientv3.Op{}, err
	}
	const revocationDelay = time.Second // etcd looks for expired leases twice a second
	grace := min(c.TTL, wholeSeconds(c.TTL)+revocationDelay+c.TTL-idle)
	if grace <= 0 {
		return c.remove(v.keys), nil
	}
	g, err := s.grant(ctx, grace)
	c.Ending, c.Retention = true, g.id
	return c.putRecord(v.keys), err
}

// idleTime returns a lower bound on how long the leader of term has seen no keep-alive for a lease.
// It asks twice: a deposed leader can compute a stale result and then label it with the new term,
// but only at the moment it steps down.
func (s *Store) idleTime(ctx context.Context, id clientv3.LeaseID, term uint64) (time.Duration, error) {
	var ages [2]time.Duration
	for i := range ages {
		status, err := s.leaseStatus(ctx, id)
		if err != nil || status.term != term {
			return 0, err
		}
		ages[i] = status.minAge()
	}
	return slices.Min(ages[:]), nil
}
