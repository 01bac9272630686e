package redisurl

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"
)

// newNodeClient returns the client of one node of a cluster.
func newNodeClient(o *redis.Options) *redis.Client {
	c := newServerClient(o)
	c.AddHook(preferSlots{})
	return c
}

// preferSlots is a hook that discards a response to CLUSTER SHARDS unless every shard is healthy. go-redis
// then takes its slot map from CLUSTER SLOTS, which lists exactly the owners of slots.
//
// With CLUSTER SHARDS, go-redis sends nothing to a master that another node has flagged as failed. That
// flag can outlast a restart by two node timeouts, in which holders could neither renew nor restore their locks.
type preferSlots struct{}

func (preferSlots) DialHook(next redis.DialHook) redis.DialHook { return next }

func (preferSlots) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (preferSlots) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if shards, ok := cmd.(*redis.ClusterShardsCmd); ok && slices.ContainsFunc(shards.Val(), isUnhealthy) {
			shards.SetVal(nil)
		}
		return err
	}
}

// isUnhealthy reports whether a shard has no slots, or a node that is not online.
func isUnhealthy(shard redis.ClusterShard) bool {
	isOffline := func(node redis.Node) bool { return node.Health != "online" }
	return len(shard.Slots) == 0 || slices.ContainsFunc(shard.Nodes, isOffline)
}
