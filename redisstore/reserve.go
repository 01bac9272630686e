package redisstore

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// reserve keeps renewals and releases working when the application has exhausted its client's
// pool. They then use the client's pipeline pool, or else one connection that the Store borrows
// from the main pool while it has claims. See decisions/0010.
type reserve struct {
	client protocol.Conn
	single *redis.Client // nil for a cluster or a wrapper, which cannot lend a connection
	plain  bool          // transactions cannot use the pipeline pool
	needed func() bool   // reports whether the Store has claims
	pinged atomic.Int64  // a lease.Instant; see pingIdleAfter

	busy     chan struct{} // a semaphore of capacity 1 that guards the fields below
	conn     protocol.Conn
	release  func() // returns conn to the pool
	borrowed time.Time
}

// reservations counts reserved connections, so that Stores that share a pool leave half of it to
// the application. The key is the server's address, because copies of a client share its pool.
var reservations = struct {
	sync.Mutex
	count map[string]int
}{count: make(map[string]int)}

// forRenewal returns the connection for a periodic call, and a function to call afterwards.
//
// While the pool is mostly idle, it returns the reserved connection and borrows one again, so that
// the pool's health check and ConnMaxLifetime apply. A busy pool might not lend one again.
func (r *reserve) forRenewal(ctx context.Context) (protocol.Conn, func()) {
	if r.single == nil {
		return r.client, func() {}
	}
	if used, limit := r.usage(); used >= limit/2 {
		c, done := r.choose(ctx, r.lock)
		go r.refresh()
		return c, done
	}
	if r.tryLock() {
		if r.replace() {
			return r.conn, r.unlock
		}
		r.unlock()
	}
	return r.client, func() {}
}

// refresh waits for a connection from the pool, unless the reserved one still works.
func (r *reserve) refresh() {
	if !r.needed() || !r.tryLock() {
		return
	}
	defer r.unlock()
	ctx := context.Background() // the client's timeouts apply
	if !r.healthy(ctx) && r.replace() && !r.healthy(ctx) {
		r.giveBack()
	}
}

// replace returns the reserved connection, if any, and reports whether it borrowed another.
func (r *reserve) replace() bool {
	r.giveBack()
	_, limit := r.usage()
	reservations.Lock()
	defer reservations.Unlock()
	addr := r.single.Options().Addr
	if reservations.count[addr] >= limit/2 {
		return false
	}
	reservations.count[addr]++
	r.conn, r.release = protocol.Borrow(r.single)
	r.borrowed = time.Now()
	return true
}

// healthy reports whether there is a reserved connection that is not too old and responds.
func (r *reserve) healthy(ctx context.Context) bool {
	lifetime := r.single.Options().ConnMaxLifetime
	return r.conn != nil && (lifetime <= 0 || time.Since(r.borrowed) <= lifetime) && r.conn.Ping(ctx).Err() == nil
}

// forRelease returns the connection for a release, and a function to call afterwards.
func (r *reserve) forRelease(ctx context.Context) (protocol.Conn, func()) {
	return r.choose(ctx, r.lockUnlessPoolLends)
}

// choose returns the main pool unless it is exhausted. lock waits for the reserved connection.
func (r *reserve) choose(ctx context.Context, lock func(context.Context) bool) (protocol.Conn, func()) {
	if r.single != nil {
		if used, limit := r.usage(); used >= limit {
			return r.fallback(ctx, lock)
		}
	}
	return r.client, func() {}
}

// fallback chooses a connection while the main pool is exhausted.
func (r *reserve) fallback(ctx context.Context, lock func(context.Context) bool) (protocol.Conn, func()) {
	o, pipes := r.single.Options(), r.single.PoolStats().PipelineStats
	if !r.plain && pipes != nil && inUse((*redis.PoolStats)(pipes)) < cmp.Or(o.PipelinePoolSize, redis.DefaultPipelinePoolSize) {
		return pipelined{r.single}, func() {}
	}
	if !lock(ctx) {
		return r.client, func() {}
	}
	// Without the PING, a release sent on a closed connection would look like a lost response.
	if r.healthy(context.WithoutCancel(ctx)) { // one canceled caller must not cost the connection
		return r.conn, r.unlock
	}
	r.giveBack()
	r.unlock()
	return r.client, func() {}
}

// usage returns how many connections of the main pool are in use, and how many can be.
func (r *reserve) usage() (used, limit int) {
	o, stats := r.single.Options(), r.single.PoolStats()
	limit = o.PoolSize
	if o.MaxActiveConns > 0 {
		limit = min(limit, o.MaxActiveConns)
	}
	return inUse(stats), limit
}

// inUse counts the connections that are in use or that a command is waiting for.
func inUse(stats *redis.PoolStats) int {
	return int(stats.TotalConns) - int(stats.IdleConns) + int(stats.PendingRequests)
}

// trim returns the connection to the pool if it is no longer needed.
func (r *reserve) trim() {
	if r.tryLock() {
		r.unlock()
	}
}

// lock waits for the reserved connection, and reports false if ctx ends first.
func (r *reserve) lock(ctx context.Context) bool {
	select {
	case r.busy <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// poolCheckInterval is how often a release that waits for the reserved connection checks the pool.
const poolCheckInterval = 20 * time.Millisecond

// lockUnlessPoolLends is like lock, but gives up once the main pool has lent as many connections as
// it has. Such a pool is only busy, and serves a burst of releases faster than one connection can.
func (r *reserve) lockUnlessPoolLends(ctx context.Context) bool {
	_, limit := r.usage()
	before := r.single.PoolStats().Hits
	for ctx.Err() == nil && int(r.single.PoolStats().Hits-before) < limit {
		select {
		case r.busy <- struct{}{}:
			return true
		case <-time.After(poolCheckInterval):
		}
	}
	return false
}

func (r *reserve) tryLock() bool {
	select {
	case r.busy <- struct{}{}:
		return true
	default:
		return false
	}
}

func (r *reserve) unlock() {
	if r.conn != nil && !r.needed() {
		r.giveBack()
	}
	<-r.busy
}

// close waits for the call in flight, if any, and returns the connection to the pool.
func (r *reserve) close() {
	r.busy <- struct{}{}
	r.giveBack()
	<-r.busy
}

func (r *reserve) giveBack() {
	if r.conn != nil {
		r.release()
		r.conn = nil
		reservations.Lock()
		defer reservations.Unlock()
		reservations.count[r.single.Options().Addr]--
	}
}

// pipelined sends single commands through the client's pipeline pool.
type pipelined struct{ *redis.Client }

func (c pipelined) Process(ctx context.Context, cmd redis.Cmder) error {
	_, err := c.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Process(ctx, cmd) })
	cmd.SetErr(err)
	return err
}
