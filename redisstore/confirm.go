package redisstore

import (
	"context"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Confirm is for a client that has read or extended a lock's key through its own connection, and so
// may have used a master that is being replaced. It renews ref, whose TTL may be 0, and reports
// whether the lock is held. It repeats the renewal while a replica stops or starts.
//
// If the Store waits for no replica, replicated is false and the other results are zero, even in an
// outage. The client's own response then suffices.
func (s *Store) Confirm(ctx context.Context, ref driver.Ref) (held, replicated bool, err error) {
	for began := elapsed.Now(); ; {
		out := s.Renew(ctx, []driver.Ref{ref})[0]
		if !s.waitsForReplicas() {
			return false, false, nil
		}
		if !retryUnconfirmed(ctx, began, out.Err) {
			return out.Err == nil && out.State == lease.Held, true, out.Err
		}
	}
}

// waitsForReplicas reports whether any server that the Store has used needs more than its own response.
func (s *Store) waitsForReplicas() bool {
	if s.kind.Sentinel && s.waitsByDefault() {
		return true // a new master has no replica yet, but the former one may still serve the client
	}
	for _, one := range s.servers.Range {
		if s.confirmsGrants(one.(*server)) {
			return true
		}
	}
	return s.replicas != nil
}
