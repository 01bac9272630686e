package etcdstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const (
	// minRetention is how long the last ticket, tombstones and break notices are kept at least.
	minRetention = 5 * time.Minute

	// retentionUses limits the claims that share a retention lease. With authentication, recent servers
	// check the permission for every key of a lease on each put and each keep-alive.
	retentionUses = 32

	// A reused lease needs no keep-alive if it has lost less than maxReuseAge and 1% of its TTL.
	maxReuseAge = 100 * time.Millisecond

	maxIdleLeases = 1000
)

// A grant is an etcd lease.
type grant struct {
	id   clientv3.LeaseID
	ttl  time.Duration
	term uint64        // at most the Raft term in which it was granted
	sent lease.Instant // send time of the last acknowledged request that gave it its full TTL

	cluster uint64 // the ID of the cluster that granted it
}

// claimLeases are the leases of a claim's two keys. They are always renewed together.
type claimLeases struct {
	grant                      // of the liveness key; serves one claim at a time
	retention clientv3.LeaseID // of the record key; shared
}

// leasesFor returns the leases for a new claim. It prefers an idle lease, because a grant is a Raft
// write and a keep-alive is not.
func (s *Store) leasesFor(ctx context.Context, ttl time.Duration) (claimLeases, error) {
	retention, err := s.retentionLease(ctx, ttl) // first, because its response reveals the term
	if err != nil {
		return claimLeases{}, err
	}
	if g, ok := s.leases.take(wholeSeconds(ttl), s.term.Load()); ok {
		l, now := claimLeases{g, retention}, elapsed.Now()
		if now.Sub(l.sent) < min(ttl/100, maxReuseAge) {
			return l, nil
		}
		l.sent = now
		acks, err := s.keepAlive(ctx, l.id, retention)
		if err != nil {
			return l, err
		}
		if acks.renewed(l, l.term) && !mayHaveExpired(g.sent, g.ttl) {
			return l, nil
		}
	}
	g, err := s.grant(ctx, ttl)
	return claimLeases{g, retention}, err
}

// mayHaveExpired reports whether a lease that was last renewed at sent may have reached its end. A
// keep-alive that is acknowledged so late proves nothing: etcd checks for expiry and extends the
// lease in two steps, and can schedule the revocation between them.
func mayHaveExpired(sent lease.Instant, ttl time.Duration) bool {
	return elapsed.Now().Sub(sent) >= ttl-lease.Drift(ttl)
}

func wholeSeconds(ttl time.Duration) time.Duration {
	return (ttl + time.Second - 1).Truncate(time.Second)
}

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

func (s *Store) grant(ctx context.Context, ttl time.Duration) (grant, error) {
	g := grant{ttl: wholeSeconds(ttl), term: s.term.Load(), sent: elapsed.Now()}
	resp, err := call(ctx, s, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return s.client.Grant(ctx, int64(g.ttl/time.Second))
	})
	if err != nil {
		return grant{}, err
	}
	s.observeTerm(resp.ResponseHeader)
	g.id, g.cluster = resp.ID, resp.GetClusterId()
	return g, nil
}

// retentionLease returns a shared lease for keys that must outlive a claim with the given TTL.
func (s *Store) retentionLease(ctx context.Context, claimTTL time.Duration) (clientv3.LeaseID, error) {
	ttl := 2 * minRetention
	for ttl < 2*claimTTL {
		ttl *= 2
	}
	if id := s.leases.useRetention(ttl); id != 0 {
		return id, nil
	}
	return s.retentionGrants.Do(ctx, ttl, struct{}{})
}

func (s *Store) grantRetention(ctx context.Context, ttl time.Duration) (clientv3.LeaseID, error) {
	if id := s.leases.useRetention(ttl); id != 0 {
		return id, nil
	}
	g, err := s.grant(ctx, ttl)
	if err == nil {
		s.leases.setRetention(g)
	}
	return g.id, err
}

// leaseStatus is the leader's account of a lease. Both durations are 0 if it does not exist.
type leaseStatus struct {
	granted time.Duration
	left    time.Duration // rounded down to whole seconds
	term    uint64
	cluster uint64
}

// minAge returns a lower bound on the time since the lease was granted, renewed or restarted. The
// true age is at most a second more.
func (l leaseStatus) minAge() time.Duration { return max(l.granted-l.left-time.Second, 0) }

func (s *Store) leaseStatus(ctx context.Context, id clientv3.LeaseID) (leaseStatus, error) {
	resp, err := hedge(ctx, s, &s.readLatency, func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
		return s.client.TimeToLive(ctx, id)
	})
	if err != nil {
		return leaseStatus{}, err
	}
	// A new leader adds time that no holder relies on.
	left := max(min(resp.TTL, resp.GrantedTTL), 0)
	return leaseStatus{granted: seconds(resp.GrantedTTL), left: seconds(left), term: resp.GetRaftTerm(), cluster: resp.GetClusterId()}, nil
}

// withLeases calls f, and calls it again if a pooled lease was revoked or lost in a restore. etcd
// applies no part of a transaction that names a missing lease.
func withLeases[T any](s *Store, f func() (T, error)) (T, error) {
	out, err := f()
	if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return out, err
	}
	s.leases.clear()
	return f()
}

// A leasePool holds leases for reuse. Leases that it drops expire on their own.
type leasePool struct {
	mu        sync.Mutex
	idle      []grant // most recently used last
	retention map[time.Duration]*sharedLease
}

type sharedLease struct {
	grant
	uses int
}

// put adds a lease that has no keys and cannot get any from a request in flight.
func (p *leasePool) put(g grant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == maxIdleLeases {
		p.idle = p.idle[1:]
	}
	p.idle = append(p.idle, g)
}

// take removes and returns an idle lease. It drops leases of other terms, whose expiry would be in
// doubt.
func (p *leasePool) take(ttl time.Duration, term uint64) (grant, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.idle) - 1; i >= 0; i-- {
		g := p.idle[i]
		if g.ttl != ttl {
			continue
		}
		p.idle = append(p.idle[:i], p.idle[i+1:]...)
		if g.term == term && elapsed.Now().Sub(g.sent) < ttl/2 {
			return g, true
		}
	}
	return grant{}, false
}

// useRetention returns the current retention lease, or 0 if a new one is needed.
func (p *leasePool) useRetention(ttl time.Duration) clientv3.LeaseID {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.retention[ttl]
	if l == nil || l.uses == retentionUses || elapsed.Now().Sub(l.sent) > ttl/2 {
		return 0
	}
	l.uses++
	return l.id
}

func (p *leasePool) setRetention(g grant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retention == nil {
		p.retention = make(map[time.Duration]*sharedLease)
	}
	p.retention[g.ttl] = &sharedLease{grant: g, uses: 1}
}

func (p *leasePool) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle, p.retention = nil, nil
}
