package redisstore

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/bound"
)

// A server has the queues for one Redis server. Each master of a cluster has its own, so one that
// hangs neither delays the others nor appears to be busy.
type server struct {
	acquires, releases, seals *batcher
	backlog                   *batch.Backlog
	guard                     failoverGuard
}

// serverFor returns the queues for the server of a lock name. If a cluster's lookup fails, the call
// repeats it and reports its error.
func (s *Store) serverFor(ctx context.Context, name string) *server {
	master, _ := s.masterFor(ctx, name)
	return s.serverOf(master)
}

// serverOf returns the queues for a result of masterFor.
func (s *Store) serverOf(master *redis.Client) *server {
	addr, client := "", s.kind.Single
	if master != nil {
		addr, client = master.Options().Addr, master
	}
	queues, ok := s.servers.Load(addr)
	if !ok {
		queues, _ = s.servers.LoadOrStore(addr, &server{
			acquires: newBatcher(s.quit, s.admitBatch), releases: newBatcher(s.quit, s.sendReleases), seals: newBatcher(s.quit, s.sendSeals), backlog: newBacklog(client),
			guard: failoverGuard{asking: make(chan struct{}, 1)},
		})
	}
	return queues.(*server)
}

// masterFor returns the cluster's master for a lock name, or nil if there is no cluster.
func (s *Store) masterFor(ctx context.Context, name string) (*redis.Client, error) {
	if s.kind.Cluster == nil {
		return nil, nil
	}
	lookUp := func() (*redis.Client, error) { return masterForKey(ctx, s.kind.Cluster, s.keys.lock(name)) }
	if s.responded.Load() {
		return lookUp()
	}
	return bound.Call(ctx, lookUp) // the client may have to load its slot map, and can ignore ctx meanwhile
}

// newBacklog returns the Backlog for a client's pool. client is nil if the pool is unknown.
func newBacklog(client *redis.Client) *batch.Backlog {
	if client == nil {
		return batch.NewPipelinedBacklog()
	}
	poolSize := client.Options().PoolSize
	return batch.NewBacklog(poolSize, 2*poolSize) // one join waits for each connection, so none is idle
}
