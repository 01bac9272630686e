package redisstore

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// A pooled connection is stale if a NAT has forgotten it, or if its address has moved to a new master
// and the old one is now a replica or hangs. go-redis discards such a connection only after a call has
// failed on it, and all connections of a pool can be stale at once.

// A reconnector decides whether one call is repeated on another connection.
type reconnector struct {
	store        *Store
	release      bool // a second copy would misread the effect of the first; see decisions/0011
	tried, limit int
}

// connectionLost reports whether an established connection was reset or closed.
func connectionLost(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return (op.Op == "read" || op.Op == "write") && !op.Timeout()
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// reconnecting calls f, which must be safe to repeat, until it ends without a stale connection.
func reconnecting[T any](ctx context.Context, s *Store, f func() (T, error)) (T, error) {
	for stale := (reconnector{store: s}); ; {
		v, err := bound.Call(ctx, f)
		again := stale.retry(err)
		if !again {
			return v, err
		}
	}
}

// retry reports whether to repeat a call that ended with err. The call is repeated on each pooled
// connection and then once on a new one.
func (r *reconnector) retry(err error) bool {
	if err == nil {
		return false
	}
	r.store.pingIdleAfter(err)
	cluster := protocol.ClusterOf(r.store.client) != nil
	demoted := protocol.Demoted(err) && !cluster                                        // a cluster client reloads its slots instead
	lost := connectionLost(err) && !r.release && (!cluster || r.store.responded.Load()) // PoolStats needs the slot map
	if !demoted && !lost {
		return false
	}
	if r.tried == 0 {
		stats := r.store.client.PoolStats()
		r.limit = int(stats.TotalConns) + 1
		if stats.PipelineStats != nil {
			r.limit += int(stats.PipelineStats.TotalConns)
		}
	}
	r.tried++
	return r.tried <= r.limit
}

// pingInterval is the shortest time between two rounds of pingIdle. On a slow network, a call needs
// the idle connections, because it has no time to open one.
const pingInterval = 5 * time.Second

// pingIdleAfter pings the idle connections to every master if err is a timeout.
func (s *Store) pingIdleAfter(err error) {
	if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() {
		return
	}
	now, last := elapsed.Now(), s.reserve.pinged.Load()
	pingedRecently := last != 0 && now.Sub(lease.Instant(last)) < pingInterval
	if pingedRecently {
		return
	}
	first := s.reserve.pinged.CompareAndSwap(last, int64(now))
	if !first {
		return
	}
	if s.reserve.single != nil {
		pingIdle(s.reserve.single)
	}
	if cluster := protocol.ClusterOf(s.client); cluster != nil {
		// With a canceled context, the client lists the masters that it knows instead of asking a server.
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		go func() {
			_ = cluster.ForEachMaster(canceled, func(_ context.Context, master *redis.Client) error {
				pingIdle(master)
				return nil
			})
		}()
	}
}

// pingIdle pings all idle connections at once. Those that hang then time out together, and no later
// call waits for them. The client's timeouts end the goroutines.
func pingIdle(client *redis.Client) {
	ping := func(c protocol.Conn, n uint32) {
		for range n {
			go func() { _ = c.Process(context.Background(), redis.NewStatusCmd(context.Background(), "ping")) }()
		}
	}
	stats := client.PoolStats()
	ping(client, stats.IdleConns)
	if stats.PipelineStats != nil {
		ping(pipelined{client}, stats.PipelineStats.IdleConns)
	}
}
