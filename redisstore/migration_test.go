//go:build unix

package redisstore

import (
	"context"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// Resuming a lock by its token takes an Inspect and a Renew. Both must work before and after the
// lock key has moved.
func TestLockInMigratingSlotCanBeResumed(t *testing.T) {
	t.Parallel()
	cluster, name := servertest.Cluster(t, quiet(servertest.RedisConfig{})), "n"
	s := clusterStore(t, cluster, Options{})
	held := acquire(t, s, name)

	// The hook stands in for a replica of each master.
	client := redis.NewClusterClient(protocol.ClusterOf(s.client).Options())
	t.Cleanup(func() { client.Close() })
	client.OnNewNode(func(node *redis.Client) { node.AddHook(testHook{around: acknowledgeWait}) })
	replicated := storeOver(t, client, Options{Replicas: 1})

	cluster.Migrate("lock:"+name, func() {
		if q, err := s.Inspect(t.Context(), name); err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != held.Token.ID {
			t.Errorf("Inspect = %+v, %v", q, err)
		}
		mustRenew(t, s, held, lease.Held)
		mustRenew(t, replicated, held, lease.Held)
	})
}

// acknowledgeWait makes the WAIT of a pipeline report one replica immediately.
func acknowledgeWait(_ context.Context, cmds []redis.Cmder, send func() error) error {
	if i := slices.IndexFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Name() == "wait" }); i >= 0 {
		cmds[i].Args()[1] = 0
		defer cmds[i].(*redis.IntCmd).SetVal(1)
	}
	return send()
}
