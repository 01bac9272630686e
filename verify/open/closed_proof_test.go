//go:build unix && proof

package open

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A waiter finds out with its next poll, which can take 10 s.
func TestClosedClientEndsAWaitInProgress(t *testing.T) {
	for name, start := range closableStores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			connect := start(t)
			ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
			defer cancel()
			holder, _ := connect()
			waiter, closeClient := connect()
			s := startStandbys(ctx, t, holder, waiter)
			check(t, closeClient())
			mustBeClosed(ctx, t, <-s.results)
			mustBeClosed(ctx, t, <-s.results)
		})
	}
}

// A minute after a server has left, a cluster client closes that server's pool. The pool then returns
// the same error as a closed client.
func TestClusterFailoverIsNotAClosedClient(t *testing.T) {
	t.Parallel()
	const limit = 5 * time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cluster := servertest.Cluster(t, servertest.ClusterConfig{})
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	var nodes sync.Map // by address
	client.OnNewNode(func(node *redis.Client) { nodes.Store(node.Options().Addr, node) })
	holder := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	s := startStandbys(ctx, t, overClient(t, holder), overClient(t, client))

	var removed []*redis.Client
	cluster.Settled()
	keys := make(map[*servertest.RedisServer]string) // one for each master that has a lock
	for _, name := range []string{"lock", "election"} {
		key := "lock:" + name
		master := cluster.Master(key)
		if servertest.MustDo(t, master, "GET", key) == nil {
			t.Fatalf("%s has no key %q", master.Addr(), key)
		}
		keys[master] = key
	}
	var removedIDs []string
	for master, key := range keys {
		node, _ := nodes.Load(master.Addr())
		removed = append(removed, node.(*redis.Client))
		removedIDs = append(removedIDs, servertest.MustDo(t, master, "CLUSTER", "MYID").(string))
		master.Kill()
		cluster.Moved(key)
		cluster.Settled()
	}
	// go-redis keeps the pool of a failed server for as long as the cluster lists that server.
	for _, node := range cluster.Nodes {
		if _, wasKilled := keys[node]; wasKilled {
			continue
		}
		for _, id := range removedIDs {
			servertest.MustDo(t, node, "CLUSTER", "FORGET", id)
		}
	}
	client.ReloadState(ctx)
	for _, node := range removed {
		servertest.Eventually(t, limit, "the client to close a server's pool", func() bool {
			return errors.Is(node.Ping(ctx).Err(), redis.ErrClosed)
		})
	}
	s.mustBeServed(t)
}
