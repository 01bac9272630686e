package redisstore

import (
	"context"
	"errors"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// Confirm is for a client that has read or extended an exclusive lock's key through its own connection,
// and so may have used a master that is being replaced. It renews ref, and reports whether the lock is
// held. A TTL of 0 leaves the lock's key unchanged. After an error, it tries again for a few seconds,
// because the Store may notice a failover later than the client.
//
// If the Store waits for no replica, held and replicated are false, and the client's own response
// suffices. The only error then is a missing permission.
func (s *Store) Confirm(ctx context.Context, ref driver.Ref) (held, replicated bool, err error) {
	if !s.guardsFailovers() {
		return false, false, nil
	}
	for began := elapsed.Now(); ; {
		out := s.Renew(ctx, []driver.Ref{ref})[0]
		if protocol.ServerCode(out.Err) == "NOPERM" {
			return false, false, out.Err
		}
		if !s.mayFailOver() {
			return false, false, nil
		}
		fault, classified := errors.AsType[*driver.Fault](out.Err)
		mayRecover := classified && fault.Kind == driver.Unavailable
		if !mayRecover || !pauseForFailover(ctx, began) {
			return out.Err == nil && out.State == lease.Held, true, out.Err
		}
	}
}

// mayFailOver reports whether a write to any server that the Store has used needs a confirmation.
func (s *Store) mayFailOver() bool {
	if s.opts.requiresReplicas() || s.kind.Sentinel { // Sentinel's new master has no replica, while the old one still serves
		return true
	}
	for _, one := range s.servers.Range {
		m, _, _ := one.(*server).guard.survey.state()
		if m.IsReplica || s.confirmsGrants(one.(*server)) { // a demoted master has just failed over
			return true
		}
	}
	return false
}
