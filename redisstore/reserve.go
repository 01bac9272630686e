package redisstore

import (
	"cmp"
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// reserve keeps renewals and releases working when the application has exhausted its client's
// pool. They then use the client's pipeline pool, or else one connection that the Store borrows
// from the main pool while it has claims. See decisions/0010.
type reserve struct {
	client conn
	single *redis.Client // nil for a cluster or a wrapper, which cannot lend a connection
	plain  bool          // transactions cannot use the pipeline pool
	needed func() bool   // reports whether the Store has claims

	busy     chan struct{} // a semaphore of capacity 1 that guards the fields below
	conn     conn
	release  func() // returns conn to the pool
	borrowed time.Time
}

// forRenewal returns the connection for a periodic call, and a function to call afterwards.
//
// It returns the reserved connection to the pool and borrows one again, which it keeps after the
// call. This way the pool's health check and ConnMaxLifetime apply before each use.
func (r *reserve) forRenewal(ctx context.Context) (conn, func()) {
	if r.single == nil {
		return r.client, func() {}
	}
	used, limit := r.usage()
	if used >= limit {
		return r.fallback(ctx)
	}
	if !canBorrow(r.single) || !r.tryLock() {
		return r.client, func() {}
	}
	if r.conn == nil && used >= limit/2 { // Stores that share a client leave it half of its pool
		r.unlock()
		return r.client, func() {}
	}
	r.giveBack()
	r.conn, r.release = borrow(r.single)
	r.borrowed = time.Now()
	return r.conn, r.unlock
}

// forRelease returns the connection for a release, and a function to call afterwards.
func (r *reserve) forRelease(ctx context.Context) (conn, func()) {
	if r.single != nil {
		if used, limit := r.usage(); used >= limit { // mutant: release-with-exhausted-pool
			return r.fallback(ctx)
		}
		r.trim()
	}
	return r.client, func() {}
}

// fallback chooses a connection while the main pool is exhausted.
func (r *reserve) fallback(ctx context.Context) (conn, func()) {
	o, pipes := r.single.Options(), r.single.PoolStats().PipelineStats
	if !r.plain && pipes != nil && inUse((*redis.PoolStats)(pipes)) < cmp.Or(o.PipelinePoolSize, redis.DefaultPipelinePoolSize) {
		return pipelined{r.single}, r.trim
	}
	select {
	case r.busy <- struct{}{}:
	case <-ctx.Done():
		return r.client, func() {}
	}
	// Without the PING, a release sent on a closed connection would look like a lost response.
	expired := o.ConnMaxLifetime > 0 && time.Since(r.borrowed) > o.ConnMaxLifetime
	if r.conn != nil && !expired && r.conn.Ping(ctx).Err() == nil {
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
	}
}

// pipelined sends single commands through the client's pipeline pool.
type pipelined struct{ *redis.Client }

func (c pipelined) Process(ctx context.Context, cmd redis.Cmder) error {
	_, err := c.Pipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Process(ctx, cmd) })
	cmd.SetErr(err)
	return err
}
