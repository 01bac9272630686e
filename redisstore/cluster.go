package redisstore

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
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
	const reserved = 10 * migrationPause // for the last attempt
	return timeLeft(ctx, began, s.migrationTimeout) > reserved && elapsed.Pause(ctx, migrationPause)
}

// timeLeft returns how long a call that may take up to limit can continue.
func timeLeft(ctx context.Context, began lease.Instant, limit time.Duration) time.Duration {
	left := limit - elapsed.Now().Sub(began)
	if end, ok := ctx.Deadline(); ok {
		return min(left, time.Until(end))
	}
	return left
}

// checkKeysAreUnchanged rejects a cluster client whose hook or wrapper rewrites keys. A write that waits
// for a replica bypasses that client, so it would use another key.
func (s *Store) checkKeysAreUnchanged(ctx context.Context, key string) error {
	if s.kind.Cluster == nil || s.keysVerified.Load() {
		return nil
	}
	received, err := s.client.Eval(ctx, "return KEYS[1]", []string{key}).Text()
	if err != nil {
		return err
	}
	if received != key {
		return &driver.Fault{Kind: driver.Refused, Err: errors.New("the cluster client rewrites keys, but waiting for a replica " +
			"bypasses it: use Options.Prefix with a client that does not, or set Options.Replicas to NoReplicas")}
	}
	s.keysVerified.Store(true)
	return nil
}

// forEachSlotOwner calls f concurrently for each master that owns a slot. ForEachMaster also visits
// masters without slots, such as a dead one whose replica has taken over.
func forEachSlotOwner(ctx context.Context, cluster *redis.ClusterClient, f func(master *redis.Client) error) error {
	return cluster.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
		var failure error // the owner of a slot has failed, and it may be this master
		for slot := range uint16(slots) {
			owner, err := cluster.MasterForKey(ctx, slotTag(slot))
			if owner == master {
				return f(master)
			}
			failure = cmp.Or(failure, err)
		}
		return failure
	})
}

// masterForKey is like MasterForKey, but loads the slot map again if it is empty. go-redis takes the
// map from a random address, even if that node has left the cluster.
func masterForKey(ctx context.Context, cluster *redis.ClusterClient, key string) (*redis.Client, error) {
	const maxReloads = 30
	for reloads := 0; ; reloads++ {
		master, err := cluster.MasterForKey(ctx, key)
		mapIsEmpty := err != nil && strings.Contains(err.Error(), "cluster has no nodes") // the error is not exported
		if !mapIsEmpty || reloads == maxReloads {
			return master, err
		}
		// Unlike ReloadState, this waits for the new map. The next lookup reports a failure.
		_ = cluster.ForEachMaster(ctx, func(context.Context, *redis.Client) error { return nil })
	}
}
