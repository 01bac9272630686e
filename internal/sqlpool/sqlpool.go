// Package sqlpool borrows connections from a [database/sql.DB] without interrupting slow logins.
//
// database/sql logs in with the context of the call that needs the connection. If a login takes
// longer than the callers wait, each of them interrupts its own, and none ever gets a connection.
// A [Pool] lets such a login finish, and leaves the connection for a later call. It starts no login
// that a call has not asked for, except in [Pool.Refill].
package sqlpool

import (
	"context"
	"database/sql"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/precheck"
	"github.com/redlatch/redlatch/lease"
)

// A Pool lends the connections of a DB. At most one of its logins at a time can outlast its caller.
type Pool struct {
	db        *sql.DB
	tasks     *batch.Tasks
	loggingIn atomic.Bool // a login that can outlast its caller is in flight

	loginRecentUntil atomic.Int64 // a lease.Instant; see HasJustLoggedIn
}

// New returns a Pool for db. Canceling tasks interrupts its login.
func New(db *sql.DB, tasks *batch.Tasks) *Pool { return &Pool{db: db, tasks: tasks} }

// Conn is like [sql.DB.Conn]. It returns when ctx ends, even if its login continues.
func (p *Pool) Conn(ctx context.Context) (*sql.Conn, error) {
	stats := p.db.Stats()
	if !needsLogin(stats) || precheck.Open(ctx, p.tasks.Context()) != nil {
		return p.db.Conn(ctx)
	}
	if anotherIsInFlight := p.loggingIn.Swap(true); anotherIsInFlight {
		return p.db.Conn(ctx) // the other login may hang, so this call does not wait for it
	}
	return p.logIn(ctx, loginTime(stats))
}

// recentLoginFactor is how long a login remains recent, as a multiple of its duration. A login takes at
// least two round trips, so that time covers the statements of one call.
const recentLoginFactor = 2

// maxRecentLogin is the duration from which a login never counts as recent. On such a slow server, one
// conflict uses up the time of a renewal. A refill would let a waiter's renewals cost the holder its lock.
const maxRecentLogin = 2 * time.Second

// HasJustLoggedIn reports whether the latest login may have taken much of a current call's time. It
// ignores a login that took maxRecentLogin or longer.
func (p *Pool) HasJustLoggedIn() bool {
	return elapsed.Now() < lease.Instant(p.loginRecentUntil.Load())
}

// Refill opens a connection in the background unless one is idle.
func (p *Pool) Refill() {
	p.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(p.tasks.Context(), lease.SwitchTimeout)
		defer cancel()
		if conn, err := p.Conn(ctx); err == nil {
			_ = conn.Close() // returns it to the DB
		}
	})
}

// Usage returns the number of connections in use, and their limit or 0. It omits the login that can
// outlast its caller, so that a hung server is not mistaken for an exhausted pool.
func (p *Pool) Usage() (used, limit int) {
	stats := p.db.Stats()
	used = stats.InUse
	if p.loggingIn.Load() && used > 0 {
		used--
	}
	return used, stats.MaxOpenConnections
}

// needsLogin reports whether the DB would open a connection for the next call.
func needsLogin(stats sql.DBStats) bool {
	hasRoom := stats.MaxOpenConnections == 0 || stats.OpenConnections < stats.MaxOpenConnections
	return stats.Idle == 0 && hasRoom
}

// loginTime returns how long a login may take if its caller gives up sooner. One that fills the pool
// gets less time, because renewals and releases may have to wait for it.
func loginTime(stats sql.DBStats) time.Duration {
	if fillsPool := stats.OpenConnections+1 == stats.MaxOpenConnections; fillsPool {
		return lease.SwitchTimeout
	}
	return lease.CallTimeout
}

type result struct {
	conn *sql.Conn
	err  error
}

// logIn opens a connection in the background. If ctx ends first, the connection stays in the DB.
func (p *Pool) logIn(ctx context.Context, minTime time.Duration) (*sql.Conn, error) {
	store := p.tasks.Context()
	results := make(chan result)
	p.tasks.Go(func() {
		start := elapsed.Now()
		conn, err := p.open(ctx, minTime)
		took := elapsed.Now().Sub(start)
		if err == nil && took < maxRecentLogin {
			p.loginRecentUntil.Store(int64(elapsed.Now().Add(recentLoginFactor * took)))
		}
		p.loggingIn.Store(false)
		select {
		case results <- result{conn: conn, err: err}:
			return
		case <-ctx.Done():
		case <-store.Done():
		}
		if err == nil {
			_ = conn.Close() // returns it to the DB
		}
	})
	select {
	case r := <-results:
		return r.conn, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-store.Done():
		return nil, precheck.ErrClosed
	}
}

// open returns a connection. It gives up when ctx has ended and minTime has passed, or when the store
// is closed.
func (p *Pool) open(ctx context.Context, minTime time.Duration) (*sql.Conn, error) {
	store := p.tasks.Context()
	login, cancel := loginContext(ctx, minTime)
	defer cancel()
	stopWatchingStore := context.AfterFunc(store, cancel)
	defer stopWatchingStore()

	earliestEnd := time.Now().Add(minTime)
	stopWatchingCaller := context.AfterFunc(ctx, func() {
		elapsed.Pause(login, time.Until(earliestEnd))
		cancel()
	})
	defer stopWatchingCaller()

	conn, err := p.db.Conn(login)
	if err != nil && store.Err() != nil {
		return nil, precheck.ErrClosed // the cancellation would look like an outage
	}
	return conn, err
}

// loginContext returns a context with the values of ctx, and with its deadline extended to at least
// minTime. A dialer needs the deadline to divide its time among the addresses of a host.
func loginContext(ctx context.Context, minTime time.Duration) (context.Context, context.CancelFunc) {
	values := context.WithoutCancel(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(values, max(time.Until(deadline), minTime))
	}
	return context.WithCancel(values)
}
