//go:build unix

package redisstore

import (
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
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
