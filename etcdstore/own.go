package etcdstore

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	// watchDelay is how long a claim is held before it is watched for breaks. Most holds end sooner.
	watchDelay = 200 * time.Millisecond

	sweepInterval = time.Second
)

type claimID struct {
	keys keyspace
	id   string
}

// claimState is the last confirmed state of a claim.
type claimState struct {
	storedClaim
	keys     keyspace
	standing lease.Standing
	sent     lease.Instant // the claim lasts at least TTL from this time
}

func (c *claimState) held() bool { return c.standing.State == lease.Held }

func (c *claimState) leases() claimLeases {
	return claimLeases{grant{id: c.Lease, ttl: wholeSeconds(c.TTL), term: c.Term, sent: c.sent}, c.Retention}
}

// result returns the standing to report. All trust in a claim comes from here.
func (c *claimState) result() lease.Standing {
	st := c.standing
	if c.held() {
		st.Lease = c.TTL
	}
	return waitlist.Dated(st, c.sent)
}

// An ownClaim caches a claim that this Store keeps alive. Store.mu guards it.
type ownClaim struct {
	claimState
	heldSince time.Time // zero while the claim waits
	watch     *watch
	dropped   bool
}

// track caches a claim's state and returns its standing.
func (s *Store) track(c claimState) lease.Standing {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := claimID{c.keys, c.token.ID}
	own := s.own[key]
	if own == nil || own.token.Ticket != c.token.Ticket {
		s.dropLocked(key)
		own = new(ownClaim)
		s.own[key] = own
	}
	if own.held() && !c.held() { // a grant is final, so c comes from an earlier read
		return c.result()
	}
	own.claimState = c
	if c.held() && own.heldSince.IsZero() {
		own.heldSince = time.Now()
		s.recent = append(s.recent, own)
		if len(s.recent) == 1 {
			time.AfterFunc(watchDelay, s.watchHolds)
		}
	}
	if !s.sweeping {
		s.sweeping = true
		time.AfterFunc(sweepInterval, s.sweep)
	}
	return c.result()
}

// tracked returns the cached state of a claim.
func (s *Store) tracked(k keyspace, id string) (claimState, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if own := s.own[claimID{k, id}]; own != nil {
		return own.claimState, true
	}
	return claimState{}, false
}

// trackRenewal records a confirmed keep-alive.
func (s *Store) trackRenewal(c *claimState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if own := s.own[claimID{c.keys, c.token.ID}]; own != nil && own.Lease == c.Lease {
		own.sent = max(own.sent, c.sent)
	}
}

// drop removes a claim from the cache and returns it, or nil.
func (s *Store) drop(k keyspace, id string) *ownClaim {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dropLocked(claimID{k, id})
}

func (s *Store) dropLocked(key claimID) *ownClaim {
	own := s.own[key]
	if own == nil {
		return nil
	}
	delete(s.own, key)
	own.dropped = true
	if own.watch != nil {
		delete(own.watch.holders, key.id)
		s.lingerLocked(own.watch)
	}
	return own
}

// sweep drops claims that expired without a Leave, such as abandoned holds.
func (s *Store) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := elapsed.Now()
	for key, own := range s.own {
		if now.Sub(own.sent) > own.TTL {
			s.dropLocked(key)
		}
	}
	s.sweeping = len(s.own) > 0 && s.tasks.Context().Err() == nil
	if s.sweeping {
		time.AfterFunc(sweepInterval, s.sweep)
	}
}

// watchHolds watches the holds that have lasted for watchDelay and records their grant times.
func (s *Store) watchHolds() {
	wanted := s.Wanted()
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; len(s.recent) > 0; s.recent = s.recent[1:] {
		own := s.recent[0]
		if own.dropped {
			continue
		}
		if left := watchDelay - time.Since(own.heldSince); left > 0 {
			time.AfterFunc(left, s.watchHolds)
			return
		}
		if wanted {
			own.watch = s.watchLocked(own.keys, max(own.seen, own.revision)+1) // it may have been broken since
			own.watch.holders[own.token.ID] = true
		}
		if c := own.claimState; c.Granted == 0 {
			c.Granted = own.heldSince.UnixMicro()
			s.tasks.Go(func() { s.recordGrant(c) })
		}
	}
	s.recent = nil
}

// recordGrant stores the grant time of a claim that had to wait.
func (s *Store) recordGrant(c claimState) {
	ctx, cancel := context.WithTimeout(s.tasks.Context(), pollInterval)
	defer cancel()
	var t txn
	t.require(c.unchanged(c.keys), exists(c.keys.alive(c.token)))
	t.do(c.putRecord(c.keys))
	_, _ = s.commit(ctx, t) // without it, Inspect reports the current time
}
