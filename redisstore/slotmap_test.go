//go:build unix

package redisstore

import (
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A node that has left its cluster serves no slots, while other clients still lock in that cluster.
func TestNodeOutsideItsCluster(t *testing.T) {
	t.Parallel()
	removed := servertest.Cluster(t, servertest.ClusterConfig{Masters: 1, Replicas: -1})
	mustDo(t, removed.Nodes[0], "CLUSTER", "RESET", "SOFT")

	_, err := clusterStore(t, removed, Options{}).Join(t.Context(), "n", claim(long))
	if err == nil || driver.Outage(err) {
		t.Errorf("Join = %v, want an error that starts no fallback", err)
	}

	// Each new client takes its slot map from either address.
	healthy := servertest.Cluster(t, servertest.ClusterConfig{Masters: 1, Replicas: -1})
	for i := range 10 {
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: append(removed.Addrs(), healthy.Addrs()...)})
		defer client.Close()
		s, err := New(client, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		acquire(t, s, strconv.Itoa(i))
	}
}
