package etcdstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// renewalGroup is the number of claims that succeed or fail together. It is small because each
// keep-alive costs a follower one round trip to the leader.
const renewalGroup = 8

// Renew implements [driver.Store]. Claims that this Store tracks are renewed without a Raft write
// and without reading their queues.
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	out := make([]driver.Outcome, len(refs))
	each((len(refs)+renewalGroup-1)/renewalGroup, func(group int) {
		from, to := group*renewalGroup, min((group+1)*renewalGroup, len(refs))
		s.renewGroup(ctx, refs[from:to], out[from:to])
	})
	return out
}

func (s *Store) renewGroup(ctx context.Context, refs []driver.Ref, out []driver.Outcome) {
	var claims []*claimState
	var cached, others []int // indexes into refs
	for i, ref := range refs {
		if out[i].Err = cmp.Or(checkTTL(ref.TTL), s.checkOpen(ctx)); out[i].Err != nil {
			continue
		}
		if c, ok := s.tracked(s.keyspace(ref.Name), ref.Token.ID); ok && s.refreshSuffices(&c, ref) {
			cached, claims = append(cached, i), append(claims, &c)
		} else {
			others = append(others, i)
		}
	}
	confirmed, err := s.refresh(ctx, claims...)
	for n, i := range cached {
		switch {
		case err != nil:
			out[i].Err = err
		case confirmed[n]:
			s.trackRenewal(claims[n])
			out[i].Standing = claims[n].result()
		default:
			others = append(others, i)
		}
	}
	each(len(others), func(n int) {
		i := others[n]
		out[i].Standing, out[i].Err = s.renewStored(ctx, refs[i])
	})
}

// refreshSuffices reports whether ref can be renewed without reading the queue. A waiter qualifies
// while it is in Wait, which reports its grant.
func (s *Store) refreshSuffices(c *claimState, ref driver.Ref) bool {
	sameTicket := ref.Token.Ticket == 0 || ref.Token.Ticket == c.token.Ticket
	return sameTicket && ref.TTL <= c.TTL && ref.Fence == 0 && (c.held() || s.inWait(c.keys, c.token.ID))
}

// refresh renews the claims' leases, reports which renewals are confirmed, and updates their send
// times.
//
// A keep-alive alone proves nothing: it bypasses Raft, a deposed leader may acknowledge it, and the
// claim may have been broken or moved to another lease. So a linearizable read follows, which must
// find the same term and the liveness key attached to that lease.
func (s *Store) refresh(ctx context.Context, claims ...*claimState) ([]bool, error) {
	if len(claims) == 0 {
		return nil, nil
	}
	var ids []clientv3.LeaseID
	var gets []clientv3.Op
	for _, c := range claims {
		ids = append(ids, c.Lease, c.Retention)
		gets = append(gets, clientv3.OpGet(c.keys.alive(c.token)))
	}
	slices.Sort(ids)
	sent := elapsed.Now()
	acks, err := s.keepAlive(ctx, slices.Compact(ids)...)
	if err != nil {
		return nil, err
	}
	resp, err := s.query(ctx, clientv3.OpTxn(nil, gets, nil))
	if err != nil {
		return nil, err
	}
	read := resp.Txn()
	s.observeTerm(read.Header)
	confirmed := make([]bool, len(claims))
	for i, c := range claims {
		kvs := read.Responses[i].GetResponseRange().Kvs
		attached := len(kvs) == 1 && kvs[0].Lease == int64(c.Lease) // mutant: renewal-checks-lease
		if attached && acks.renewed(c.leases(), read.Header.RaftTerm) {
			confirmed[i], c.sent = true, sent
		}
	}
	return confirmed, nil
}

// renewStored renews one claim from its stored state.
func (s *Store) renewStored(ctx context.Context, ref driver.Ref) (lease.Standing, error) {
	return withLeases(s, func() (lease.Standing, error) {
		for attempt := 0; ; attempt++ {
			v, err := s.reads.do(ctx, s.keyspace(ref.Name), struct{}{})
			if err != nil {
				return lease.Standing{}, err
			}
			if st, ok, err := s.renewIn(ctx, v, ref); ok || err != nil {
				return st, err
			}
			if err := backoff(ctx, attempt); err != nil {
				return lease.Standing{}, err
			}
		}
	})
}

// renewIn renews a claim of v. It reports false if v is outdated.
func (s *Store) renewIn(ctx context.Context, v *view, ref driver.Ref) (lease.Standing, bool, error) {
	q, c := v.queue(), v.claims[ref.Token.ID]
	st := q.Renew(ref.Token.ID, ref.Token.Ticket, ref.TTL, ref.Fence, q.Now)
	if st.Holder != nil {
		st.Left = s.leaseLeft(ctx, v.claims[st.Holder.ID])
	}
	if st.State == lease.Gone {
		return waitlist.Dated(st, elapsed.Now()), true, nil
	}
	if st.State == lease.Held && c.Granted == 0 && v.unsettled() { // mutant: grant-after-expiry-commits
		return lease.Standing{}, false, s.expire(ctx, v)
	}
	if q.Last > v.last {
		if ok, err := s.raiseTicket(ctx, v, q.Last); !ok {
			return lease.Standing{}, false, err
		}
	}
	return s.extend(ctx, claimState{keys: v.keys, storedClaim: *c, standing: st}, ref.TTL)
}

func (s *Store) raiseTicket(ctx context.Context, v *view, ticket uint64) (bool, error) {
	retention, err := s.retentionLease(ctx, minTTL)
	if err != nil {
		return false, err
	}
	var t txn
	t.require(v.noJoins())
	t.do(putTicket(v.keys, ticket, retention))
	resp, err := s.commit(ctx, t)
	return err == nil && resp.Succeeded, err
}

// extend keeps a claim for at least ttl from now. It reports false if the claim has changed.
func (s *Store) extend(ctx context.Context, c claimState, ttl time.Duration) (lease.Standing, bool, error) {
	if !c.alive || c.revision == 0 || ttl > c.TTL {
		return s.replaceLeases(ctx, c, ttl)
	}
	if confirmed, err := s.refresh(ctx, &c); err != nil || !confirmed[0] {
		return lease.Standing{}, false, err
	}
	return s.track(c), true, nil
}

// replaceLeases is extend for a claim that has lost a key or needs a longer lease.
func (s *Store) replaceLeases(ctx context.Context, c claimState, ttl time.Duration) (lease.Standing, bool, error) {
	ttl = max(ttl, c.TTL)
	l, err := s.leasesFor(ctx, ttl)
	if err != nil {
		return lease.Standing{}, false, err
	}
	var t txn
	t.require(c.unchanged(c.keys))
	c.TTL, c.sent = ttl, l.sent
	c.attach(l)
	t.do(c.putRecord(c.keys), c.putAlive(c.keys))
	resp, err := s.commit(ctx, t)
	if err != nil {
		return lease.Standing{}, false, err
	}
	if !resp.Succeeded {
		s.leases.put(l.grant)
		return lease.Standing{}, false, nil
	}
	c.revision = resp.Header.Revision
	return s.track(c), true, nil
}
