package redisstore

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// errManyServers says why a cluster is none of a quorum's servers: a vote must be known to
// come from a server that has not forgotten what it promised, and here another one may have
// taken its place.
var errManyServers = errors.New("a Redis Cluster is not one server and has no vote in a quorum; give the servers one by one")

// clusterOf returns the client of a cluster, or nil.
func clusterOf(client conn) *redis.ClusterClient {
	c, _ := client.(*redis.ClusterClient)
	return c
}

func checkCluster(c *redis.ClusterClient, o Options) error {
	switch r := c.Options(); {
	case r.ReadOnly, r.RouteByLatency, r.RouteRandomly:
		return errors.New("the cluster client sends reads to replicas, which may be stale: " +
			"disable ReadOnly, RouteByLatency and RouteRandomly")
	case o.Replicas == AllReplicas:
		return errors.New("in a cluster each master has replicas of its own: give the number that each of them has, not AllReplicas")
	}
	return nil
}

// serverOf is the client of the one server that has the key. What comes over it is neither
// sent on nor sent again.
func serverOf(ctx context.Context, client conn, key string) (conn, error) {
	c := clusterOf(client)
	if c == nil {
		return client, nil
	}
	return c.MasterForKey(ctx, key)
}

// moved lets a cluster's client ask where the slots are, after a server has said that it is
// not the one, or has said nothing: the next try goes to the right one. By itself the client
// asks after a MOVED and once in a while, and goes on dialing a master that is dead.
func moved(ctx context.Context, client conn, err error) {
	c := clusterOf(client)
	if c == nil || err == nil || errors.Is(err, context.Canceled) {
		return
	}
	switch serverCode(err) {
	case "", "MOVED", "ASK", "READONLY", "CLUSTERDOWN", "LOADING": // mutant: dead-master-backoff
		c.ReloadState(ctx) // does not wait for it, and asks at most five times a second
	}
}

const (
	slotPause    = 25 * time.Millisecond
	slotPatience = 5 * time.Second // with a slot that is open, in one call: as long as package redlatch gives it
)

// passes reports whether a call that was refused is to be made again, and pauses before: its
// slot is on its way from one server of a cluster to another, which is over soon, mostly. Nothing
// was carried out. It leaves time for the answer, for an error that says why is better than
// none.
func (s *Store) passes(ctx context.Context, began lease.Instant, err error) bool {
	if err == nil || clusterOf(s.client) == nil {
		return false
	}
	switch serverCode(err) {
	case "TRYAGAIN", "ASK", "MOVED":
	default:
		return false
	}
	left := s.slotPatience - elapsed.Now().Sub(began)
	if end, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(end))
	}
	return left > 10*slotPause && elapsed.Pause(ctx, slotPause)
}
