package redisstore

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// durability caches whether a server instance kept the data of its previous run.
type durability struct {
	mu      sync.Mutex
	node    string
	at      time.Time
	durable bool

	marked   string // the run whose mark was last updated
	markedAt time.Time
}

// durableFor is how long the result is cached. Persistence settings can change at run time.
const durableFor = 10 * time.Second

// Node implements [driver.Store].
func (s *Store) Node(ctx context.Context) (lease.Node, error) {
	if protocol.ClusterOf(s.client) != nil {
		return lease.Node{}, &driver.Fault{Kind: driver.Refused, Err: errManyServers}
	}
	t, err := reconnecting(ctx, s, func() (nodeInfo, error) { return s.queryNode(ctx, s.client) })
	if err != nil {
		return lease.Node{}, fault(err)
	}
	s.durability.learn(t.ID, t.Durable)
	return t.Node, nil
}

// The mark is a key that contains the run_id of the server that wrote it. A server that has another
// run's mark has loaded that run's data. Settings do not prove this: the directory may be empty, or
// appendonly may have just been enabled. Nor do other keys, which name no run and whose timestamps
// depend on a clock that may have stepped.
//
// A run is marked only after it has been up for longer than any lease. Until then it may itself be
// missing live locks. It must also sync every write before responding; if it stops, the mark is
// deleted. The mark expires, so a restored old append-only file has none.
const (
	markLife    = time.Hour
	markEvery   = 10 * time.Minute // how often a voting Store refreshes the mark
	markTimeout = 10 * time.Second // timeout for that background call
)

// nodeInfo is a server's identity and persistence state.
type nodeInfo struct {
	lease.Node
	persistenceKnown bool   // the persistence settings are known, which can require CONFIG
	syncsEveryWrite  bool   // every write is synced before its response
	mark             string // the run that wrote the mark, or ""
}

// queryNode uses one pipeline, so that all results come from the same server instance.
func (s *Store) queryNode(ctx context.Context, client interface{ Pipeline() redis.Pipeliner }) (nodeInfo, error) {
	pipe := client.Pipeline()
	server, clock := pipe.Info(ctx, "server"), pipe.Time(ctx)
	persistence, fsync := pipe.Info(ctx, "persistence"), pipe.ConfigGet(ctx, "appendfsync")
	mark := pipe.Get(ctx, s.keys.mark())
	_, err := pipe.Exec(ctx)
	if server.Val() != "" {
		err = cmp.Or(server.Err(), clock.Err()) // the other commands may be denied
	}
	if err != nil {
		return nodeInfo{}, err // if authentication fails, only the pipeline has an error
	}
	t := nodeInfo{Node: redisinfo.Parse(server.Val()).Node(), mark: mark.Val()}
	t.Clock = clock.Val()
	aof := redisinfo.Parse(persistence.Val())["aof_enabled"]
	t.persistenceKnown = aof == "0" || (aof == "1" && fsync.Err() == nil)
	t.syncsEveryWrite = aof == "1" && fsync.Val()["appendfsync"] == "always"
	t.Durable = t.syncsEveryWrite && t.mark != "" && t.mark != t.ID
	return t, nil
}

// keepMark updates the mark in the background, for the server's next run.
func (s *Store) keepMark(run string) {
	client := s.kind.Single
	if client == nil || !s.durability.markDue(run) {
		return
	}
	s.spawn(func() {
		ctx, cancel := context.WithTimeout(context.Background(), markTimeout)
		defer cancel()
		conn, release := protocol.Borrow(client) // a restart breaks it, so a new run never gets this run's mark
		defer release()
		// If this fails, the next run has no mark and waits before it votes.
		switch t, err := s.queryNode(ctx, conn); {
		case err != nil || !t.persistenceKnown || t.ID != run:
		case !t.syncsEveryWrite && t.mark != "":
			conn.Del(ctx, s.keys.mark())
		case t.syncsEveryWrite && t.mark == "":
			conn.SetNX(ctx, s.keys.mark(), t.ID, markLife)
		case t.syncsEveryWrite:
			conn.PExpire(ctx, s.keys.mark(), markLife)
		}
	})
}

// of returns the cached result for a run, or false if it is missing or too old.
func (d *durability) of(node string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	return d.durable && d.node == node && time.Since(d.at) < durableFor
}

func (d *durability) learn(node string, durable bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.node, d.at, d.durable = node, time.Now(), durable
}

// markDue reports whether the mark needs updating, and if so records the attempt.
func (d *durability) markDue(run string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.marked == run && time.Since(d.markedAt) < markEvery {
		return false
	}
	d.marked, d.markedAt = run, time.Now()
	return true
}
