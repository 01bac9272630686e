package redisstore

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// errManyServers rejects a cluster as a quorum member. A vote must come from a server that is known
// to have kept its data, but a cluster can fail over.
var errManyServers = errors.New("a Redis Cluster is not one server and cannot vote in a quorum; list independent servers instead")

const (
	migrationPause   = 25 * time.Millisecond
	migrationTimeout = lease.CallTimeout // per call, for a migrating slot
)

// retryMigration reports whether to retry a call that was rejected, without effect, because its slot is
// migrating. It pauses first. It gives up before the deadline, so that the caller gets the server's
// error instead of a timeout.
func (s *Store) retryMigration(ctx context.Context, began lease.Instant, err error) bool {
	if err == nil || protocol.ClusterOf(s.client) == nil {
		return false
	}
	switch protocol.ServerCode(err) {
	case "TRYAGAIN", "ASK", "MOVED":
	default:
		return false
	}
	left := s.migrationTimeout - elapsed.Now().Sub(began)
	if end, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(end))
	}
	const reserved = 10 * migrationPause // for the last attempt
	if left <= reserved {
		return false
	}
	return elapsed.Pause(ctx, migrationPause)
}
