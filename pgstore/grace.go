package pgstore

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
)

// statementGrace is how long a statement may run, from its start, even if its context has ended.
//
// When a statement is interrupted, pgx discards the connection and sends a cancel request, which can
// crash pgbouncer before 1.25. A statement that takes longer is interrupted anyway, because its
// connection may be dead. Callers do not wait for the grace period: they run their statements in the
// background, or limit it.
const statementGrace = time.Second

// graceLimitKey is the context key of a time after which statements get no grace.
type graceLimitKey struct{}

// limitGrace returns a context whose statements get no grace after limit.
func limitGrace(ctx context.Context, limit time.Time) context.Context {
	return context.WithValue(ctx, graceLimitKey{}, limit)
}

// withoutGrace returns a context whose end interrupts a statement immediately.
func withoutGrace(ctx context.Context) context.Context { return limitGrace(ctx, time.Time{}) }

// graceEnd returns the end of the grace period of a statement that starts now.
func graceEnd(ctx context.Context) time.Time {
	end := time.Now().Add(statementGrace)
	if limit, ok := ctx.Value(graceLimitKey{}).(time.Time); ok && limit.Before(end) {
		return limit
	}
	return end
}

// withGrace returns the context for a statement that starts now. It ends when both ctx and the grace
// period have ended. If ctx has already ended, there is no grace period, so nothing is sent.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	end := graceEnd(ctx)
	if ctx.Err() != nil || end.IsZero() {
		return ctx, func() {}
	}
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		elapsed.Pause(extended, time.Until(end))
		cancel()
	})
	return extended, func() {
		stop()
		cancel()
	}
}

const (
	// fastJoin is the latency below which a switch to another goroutine noticeably slows a join.
	fastJoin = 2 * time.Millisecond

	// foregroundGrace is short enough for a caller to wait for it.
	foregroundGrace = 10 * fastJoin
)

// runJoin runs the statement that acquires a free lock. It stays on the caller's goroutine only if
// the server is fast and no pooler would receive a cancel request.
func (s *Store) runJoin(ctx context.Context, t *table, join func(context.Context) ([]fastResult, error)) ([]fastResult, error) {
	start := time.Now()
	defer func() { s.joinWasFast.Store(time.Since(start) < fastJoin) }()
	if t.direct && s.joinWasFast.Load() {
		return join(limitGrace(ctx, start.Add(foregroundGrace)))
	}
	return bound.Call(ctx, func() ([]fastResult, error) { return join(ctx) })
}

// A pingContext gives the grace period to pgxpool's ping of an idle connection. That ping runs in
// the background, and obeys only the context's deadline.
type pingContext struct{ context.Context }

func (c pingContext) Deadline() (time.Time, bool) {
	deadline, ok := c.Context.Deadline()
	if end := graceEnd(c.Context); ok && end.After(deadline) {
		return end, true
	}
	return deadline, ok
}
