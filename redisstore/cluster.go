package redisstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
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

// askCluster returns the opinion of a Cluster on a master whose replicas are silent. Without a response,
// it excuses nothing.
func askCluster(ctx context.Context, master *redis.Client) opinion {
	pipe := master.Pipeline()
	nodes, clock := pipe.ClusterNodes(ctx), pipe.Time(ctx)
	askedAt := elapsed.Now()
	if _, err := pipe.Exec(ctx); err != nil {
		return opinion{}
	}
	return clusterOpinion(nodes.Val(), clock.Val(), askedAt)
}

// gossipSkew is how far in the future a Cluster's node accepts another node's report of a contact.
const gossipSkew = 500 * time.Millisecond

// clusterOpinion reads a master's response to CLUSTER NODES. clock is that master's time after askedAt.
//
// A replica gets the flag "fail" only from a majority of the masters, so a master that is cut off never
// sets it.
func clusterOpinion(nodes string, clock time.Time, askedAt lease.Instant) opinion {
	const idField, flagsField, masterField, pongField, slotsField = 0, 2, 3, 5, 8
	var self string
	var contacts []time.Duration                                   // the age of the last one with each other master that votes
	replicas, failed := make(map[string]int), make(map[string]int) // by the ID of their master
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line)
		if len(fields) < slotsField {
			continue
		}
		flags := strings.Split(fields[flagsField], ",")
		switch hasSlots := len(fields) > slotsField; {
		case slices.Contains(flags, "myself"):
			self = fields[idField]
		case hasSlots:
			pong := time.Unix(0, 0).Add(milliseconds(fields[pongField]))
			contacts = append(contacts, clock.Sub(pong)+gossipSkew)
		}
		replicas[fields[masterField]]++
		if slices.Contains(flags, "fail") {
			failed[fields[masterField]]++
		}
	}
	if self == "" {
		return opinion{}
	}
	return opinion{
		replicasFailed: failed[self] > 0 && failed[self] == replicas[self],
		inTouchAt:      askedAt.Add(-contactWithHalf(contacts)),
	}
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
