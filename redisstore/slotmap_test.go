//go:build unix

package redisstore

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// A node that has left its cluster serves no slots, while other clients still lock in that cluster.
func TestNodeOutsideItsClusterIsNotAnOutage(t *testing.T) {
	t.Parallel()
	removed := servertest.Cluster(t, servertest.ClusterConfig{Masters: 1, Replicas: -1})
	mustDo(t, removed.Nodes[0], "CLUSTER", "RESET", "SOFT")

	_, err := clusterStore(t, removed, Options{}).Join(t.Context(), "n", claim(long))
	if err == nil || driver.Outage(err) {
		t.Errorf("Join = %v, want an error that starts no fallback", err)
	}
}

func TestEmptySlotMapIsReloaded(t *testing.T) {
	t.Parallel()
	source := clusterClient(t, sharedCluster(t), "", "")
	var loads atomic.Int32
	client := redis.NewClusterClient(&redis.ClusterOptions{
		ClusterStateReloadInterval: 10 * servertest.Patience,
		ClusterSlots: func(ctx context.Context) ([]redis.ClusterSlot, error) {
			if loads.Add(1) == 1 {
				return nil, nil
			}
			return source.ClusterSlots(ctx).Result() //nolint:staticcheck // the option needs this format
		},
	})
	t.Cleanup(func() { _ = client.Close() })
	s := storeOver(t, client, Options{})

	eventually(t, "a lock", func() bool {
		st, err := s.Join(t.Context(), ownName(), claim(long))
		return err == nil && st.State == lease.Held
	})
}
