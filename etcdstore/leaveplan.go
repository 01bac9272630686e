package etcdstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/lease"
)

// A leavePlan is the effect of a batch of leave requests on a view.
type leavePlan struct {
	*view
	after   *lease.Queue
	results []lease.Standing

	removed  []*storedClaim
	notices  map[string]lease.Seal // by the ID of the broken claim
	unjoined map[string]bool       // claims that need a tombstone: their join may be in flight

	sealChanged bool
	sealAdded   bool           // a holder sealed the lock
	victims     []*storedClaim // broken holders that the seal must outlast
	inherited   time.Duration  // how long the seal must last for holders that were broken earlier
}

func (s *Store) planLeaves(ctx context.Context, v *view, reqs []leaveRequest) *leavePlan {
	q := v.queue()
	p := &leavePlan{view: v, after: q, notices: make(map[string]lease.Seal), unjoined: make(map[string]bool)}
	if v.seal.protectsHolder() {
		p.inherited = max(v.seal.status.left, overdueSeal) // putSeal adds the second lost to rounding
	}
	for _, req := range reqs {
		if req.seal.Closed() && req.seal.Victim == req.id { // the seal lasts for the rest of the lease
			if i := slices.IndexFunc(q.Claims, func(e lease.Entry) bool { return e.ID == req.id }); i >= 0 {
				q.Claims[i].Expires = q.Now.Add(cmp.Or(s.leaseLeft(ctx, v.claims[req.id]), q.Claims[i].TTL))
			}
		}
		p.apply(req)
	}
	return p
}

func (p *leavePlan) apply(req leaveRequest) {
	before := p.after.Seal()
	st := p.after.Leave(req.id, req.ticket, req.seal, p.now)
	p.results = append(p.results, st)
	if st.State == lease.Gone {
		if req.ticket == 0 {
			p.unjoined[req.id] = true
		}
		if p.after.Seal() != before { // the victim has stopped, or the lock was reopened
			p.sealChanged, p.victims, p.inherited = true, nil, 0
		}
		return
	}
	c := p.claims[req.id]
	p.removed = append(p.removed, c)
	if st.State != lease.Held {
		return
	}
	if req.seal.By != "" {
		p.notices[req.id] = req.seal
	}
	if req.seal.Closed() {
		p.sealChanged, p.sealAdded = true, true
		if req.seal.By != "" {
			p.victims = append(p.victims, c)
		}
	}
}

// commitLeaves writes the plan. It reports false if the plan's view is outdated.
func (s *Store) commitLeaves(ctx context.Context, p *leavePlan) (bool, error) {
	if p.sealAdded && len(p.expired) > 0 { // the seal records grants, which must be final
		return false, s.expire(ctx, p.view)
	}
	var t txn
	if err := s.addMarkers(ctx, &t, p); err != nil { // first: watchers must see a notice before the deletion
		return false, err
	}
	for _, c := range p.removed {
		t.require(c.unchanged(p.keys))
		t.do(c.remove(p.keys))
	}
	if err := s.addSeal(ctx, &t, p); err != nil {
		return false, err
	}
	if len(t.then) == 0 {
		return true, nil
	}
	resp, err := s.commit(ctx, t)
	if err != nil || !resp.Succeeded {
		return false, err
	}
	s.shortenSeal(ctx, p, resp)
	s.revokeRemovedSeal(ctx, p)
	return true, nil
}

// revokeRemovedSeal revokes the lease of a long seal that the plan has deleted. No other key uses
// that lease, and it could otherwise remain for months. If the call fails, the lease expires.
func (s *Store) revokeRemovedSeal(ctx context.Context, p *leavePlan) {
	if p.sealChanged && !p.after.Seal().Closed() && p.seal.For > time.Hour {
		_, _ = call(ctx, s, func(ctx context.Context) (*clientv3.LeaseRevokeResponse, error) {
			return s.client.Revoke(ctx, p.seal.lease)
		})
	}
}

// addMarkers adds the plan's break notices and tombstones to t.
func (s *Store) addMarkers(ctx context.Context, t *txn, p *leavePlan) error {
	if len(p.notices)+len(p.unjoined) == 0 {
		return nil
	}
	retention, err := s.retentionLease(ctx, minTTL)
	if err != nil {
		return err
	}
	for id, seal := range p.notices {
		t.do(clientv3.OpPut(p.keys.notice(id), encode(newSealRecord(seal, p.now)), clientv3.WithLease(retention)))
	}
	for id := range p.unjoined {
		t.do(clientv3.OpPut(p.keys.left(id), "", clientv3.WithLease(retention)))
	}
	if len(p.unjoined) > 0 {
		t.require(p.noJoins())
	}
	return nil
}

// addSeal adds the plan's change of the seal to t.
func (s *Store) addSeal(ctx context.Context, t *txn, p *leavePlan) error {
	if !p.sealChanged {
		return nil
	}
	t.require(p.sealUnchanged())
	if !p.after.Seal().Closed() {
		t.do(clientv3.OpDelete(p.keys.seal()))
		return nil
	}
	if p.sealAdded {
		p.requireNoGrants(t)
	}
	put, err := s.putSeal(ctx, p.keys, p.sealRecord(), p.worstCase())
	t.do(put)
	return err
}

func (p *leavePlan) sealRecord() sealRecord {
	r := newSealRecord(p.after.Seal(), p.now)
	r.Broken = p.worstCase() > 0
	for _, e := range p.after.Holders() {
		r.Held = e.Ticket
	}
	return r
}

// requireNoGrants makes t fail if a claim may have been granted that the seal does not record.
//
// A transaction cannot compare all holders of a large semaphore. A grant that it misses is still
// safe: the claim keeps its slot, and is shown as waiting until its holder records the grant.
func (p *leavePlan) requireNoGrants(t *txn) {
	t.require(p.noJoins())
	claims := p.after.Claims
	first := slices.IndexFunc(claims, func(e lease.Entry) bool { return !e.Held() })
	if first < 0 {
		return
	}
	for _, e := range claims[max(first-txnClaims, 0) : first+1] {
		t.require(p.claims[e.ID].unchanged(p.keys))
	}
}

// worstCase returns how long broken holders may trust the lock after the plan commits. A victim can
// renew until that moment, so it counts with its full TTL.
func (p *leavePlan) worstCase() time.Duration {
	longest := p.inherited
	for _, c := range p.victims {
		longest = max(longest, c.TTL)
	}
	return longest
}

// shortenSeal replaces the worst case with the rest of the victims' leases, which bounds their
// trust now that their keys are deleted. If it fails, the longer seal remains.
func (s *Store) shortenSeal(ctx context.Context, p *leavePlan, committed *clientv3.TxnResponse) {
	needed := max(p.after.Seal().For, p.inherited)
	worthwhile := func() bool { return needed+time.Second < p.worstCase() }
	for _, c := range p.victims {
		if !worthwhile() {
			return
		}
		status, err := s.leaseStatus(ctx, c.Lease)
		if err != nil || status.granted == 0 || status.term != committed.Header.RaftTerm {
			return
		}
		needed = max(needed, status.left)
	}
	if !worthwhile() {
		return
	}
	if put, err := s.putSeal(ctx, p.keys, p.sealRecord(), needed); err == nil {
		var t txn
		t.require(unchanged(p.keys.seal(), committed.Header.Revision))
		t.do(put)
		_, _ = s.commit(ctx, t)
	}
}
