//go:build unix && proof

package redisstore

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The old master keeps running and keeps the subscription. Only the client fails over.
func TestFailoverNotifiesAllHolders(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{})
	s := sentinelStore(t, r, Options{Replicas: NoReplicas})
	all := told(t, s)
	c := claim(time.Hour)
	join(t, s, "kept", c, lease.Held)
	known(t, s)
	r.Copied()
	r.Cut(r.Master())
	join(t, s, "lost", claim(time.Hour), lease.Held)
	r.FailOver()
	mustReceive(t, all, "a replica was promoted")
	join(t, s, "kept", c, lease.Held)
	join(t, s, "lost", claim(time.Hour), lease.Held) // a failover can lose a lock; see Options.Replicas
}

func sentinelStore(t *testing.T, r *servertest.Replicated, o Options) *Store {
	t.Helper()
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: r.SentinelAddrs(), ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = client.Close() })
	s, err := New(client, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}
