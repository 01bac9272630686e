package protocol

import (
	"context"
	"errors"
	"strings"

	"github.com/redis/go-redis/v9"
)

func checkCluster(c *redis.ClusterClient) error {
	if o := c.Options(); o.ReadOnly || o.RouteByLatency || o.RouteRandomly {
		return errors.New("the cluster client sends reads to replicas, which may be stale: " +
			"give the store a second client without ReadOnly, ReplicaOnly, RouteByLatency and RouteRandomly")
	}
	return nil
}

// ServerOf returns the client of the server that has the key. That client does not follow
// redirects.
func ServerOf(ctx context.Context, client Conn, key string) (Conn, error) {
	c := ClusterOf(client)
	if c == nil {
		return client, nil
	}
	return c.MasterForKey(ctx, key)
}

// ReloadSlots reloads a cluster client's slot map after a redirect or a connection error. On its own, the
// client reloads only after MOVED and periodically, and keeps dialing a dead master.
func ReloadSlots(ctx context.Context, client Conn, err error) {
	c := ClusterOf(client)
	if c == nil || err == nil || errors.Is(err, context.Canceled) {
		return
	}
	switch ServerCode(err) {
	case "", "MOVED", "ASK", "READONLY", "CLUSTERDOWN", "LOADING":
		c.ReloadState(ctx) // asynchronous, and one at a time
	}
}

// sharded reports whether the channel belongs to a slot, like sharded in queue.lua.
func sharded(channel string) bool { return strings.Contains(channel, "\x04s") }
