package pgstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/lease"
)

// A pruner closes the idle connections of the application's pool that hang. When an address moves
// away from a failed host, all of them do, and a call would time out on each in turn.
type pruner struct {
	pingIdle func(context.Context) // nil if the Store does not use the application's pool
	running  atomic.Bool
}

// pruneOnTimeout starts to prune the pool if ctx has passed its deadline.
func (s *Store) pruneOnTimeout(ctx context.Context) {
	p := &s.pruner
	if p.pingIdle == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return
	}
	running := p.running.Swap(true)
	if running {
		return
	}
	s.tasks.Go(func() {
		defer p.running.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), lease.SwitchTimeout) // Close must not interrupt a healthy ping
		defer cancel()
		p.pingIdle(ctx)
	})
}

func (p appPool) pingIdle(ctx context.Context) {
	var work sync.WaitGroup
	for _, c := range p.AcquireAllIdle(ctx) {
		work.Go(func() {
			_ = c.Ping(ctx) // a timeout closes the connection
			release(p.Pool, c)
		})
	}
	work.Wait()
}

// pingIdle does not wait for a ping beyond ctx. After a timeout, pgx closes the connection, but lib/pq
// keeps reading from it. Either way, no call gets that connection.
func (d *sqlDB) pingIdle(ctx context.Context) {
	var work sync.WaitGroup
	for range d.Stats().Idle {
		work.Go(func() {
			_, _ = bound.Call(ctx, func() (struct{}, error) { return struct{}{}, d.PingContext(ctx) })
		})
	}
	work.Wait()
}

// release returns c to its pool, or frees its slot if it is closed. Release alone would keep that
// slot occupied for 15 s if the server does not respond.
func release(pool *pgxpool.Pool, c *pgxpool.Conn) {
	if !c.Conn().IsClosed() {
		c.Release()
		return
	}
	conn := c.Hijack()
	if hook := pool.Config().BeforeClose; hook != nil {
		hook(conn)
	}
}
