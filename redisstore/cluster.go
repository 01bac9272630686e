package redisstore

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// errManyServers rejects a cluster as a quorum member. A vote must come from a server that is known
// to have kept its data, but a cluster can fail over.
var errManyServers = errors.New("a Redis Cluster is not one server and cannot vote in a quorum; list independent servers instead")

func checkCluster(c *redis.ClusterClient, o Options) error {
	switch r := c.Options(); {
	case r.ReadOnly, r.RouteByLatency, r.RouteRandomly:
		return errors.New("the cluster client sends reads to replicas, which may be stale: " +
			"disable ReadOnly, RouteByLatency and RouteRandomly")
	case o.Replicas == AllReplicas:
		return errors.New("AllReplicas is not supported on a cluster; specify the number of replicas per master")
	}
	return nil
}

// serverOf returns the client of the server that has the key. That client does not follow
// redirects.
func serverOf(ctx context.Context, client conn, key string) (conn, error) {
	c := clusterOf(client)
	if c == nil {
		return client, nil
	}
	return c.MasterForKey(ctx, key)
}

// reloadSlots reloads a cluster client's slot map after a redirect or a connection error. On its own, the
// client reloads only after MOVED and periodically, and keeps dialing a dead master.
func reloadSlots(ctx context.Context, client conn, err error) {
	c := clusterOf(client)
	if c == nil || err == nil || errors.Is(err, context.Canceled) {
		return
	}
	switch serverCode(err) {
	case "", "MOVED", "ASK", "READONLY", "CLUSTERDOWN", "LOADING": // mutant: dead-master-backoff
		c.ReloadState(ctx) // asynchronous, and at most five times a second
	}
}

const (
	migrationPause   = 25 * time.Millisecond
	migrationTimeout = 5 * time.Second // per call, for a migrating slot; equals package redlatch's call timeout
)

// retryMigration reports whether to retry a call that was rejected, without effect, because its slot is
// migrating. It pauses first. It gives up before the deadline, so that the caller gets the server's
// error instead of a timeout.
func (s *Store) retryMigration(ctx context.Context, began lease.Instant, err error) bool {
	if err == nil || clusterOf(s.client) == nil {
		return false
	}
	switch serverCode(err) {
	case "TRYAGAIN", "ASK", "MOVED":
	default:
		return false
	}
	left := s.migrationTimeout - elapsed.Now().Sub(began)
	if end, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(end))
	}
	return left > 10*migrationPause && elapsed.Pause(ctx, migrationPause)
}
