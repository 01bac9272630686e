package agent

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const (
	// retryDelay has no jitter, so waiters that fail together share one claim when they retry.
	retryDelay = 500 * time.Millisecond

	// An attempt that lasts for recoveryTime has reached the store, because a call times out sooner.
	recoveryTime = 10 * time.Second
)

// acquire waits for the lock. It leaves the queue while the client is stopped, because a grant
// would only block the other waiters.
func (h *hold) acquire(ctx context.Context, start lease.Instant) (*redlatch.Held, error) {
	for {
		attempt, withdraw := context.WithCancel(ctx)
		h.withdraw.Store(&withdraw)
		held, err := h.lockWithRetries(attempt, start)
		withdrawn := attempt.Err() != nil && ctx.Err() == nil
		withdraw()
		if err == nil || !withdrawn {
			return held, err
		}
		h.session.monitor.waitUntilRunning(ctx)
	}
}

// lockWithRetries continues the wait through brief outages. The Locker's own [redlatch.Wait] has no
// limit per outage, so a wrong address would block the client forever.
func (h *hold) lockWithRetries(ctx context.Context, start lease.Instant) (*redlatch.Held, error) {
	for outage := elapsed.Now(); ; {
		began := elapsed.Now()
		held, err := h.lock(ctx, remaining(h.wait, start))
		if !errors.Is(err, redlatch.ErrUnavailable) || h.options.MaxAttempts > 0 {
			return held, err
		}
		if now := elapsed.Now(); now.Sub(began) >= recoveryTime {
			outage = now
		}
		if !allowsRetry(h.wait, start) || !allowsRetry(h.retryFor, outage) || !elapsed.Pause(ctx, retryDelay) {
			return nil, err
		}
	}
}

func (h *hold) lock(ctx context.Context, wait time.Duration) (*redlatch.Held, error) {
	o := h.options
	switch {
	case h.once != nil:
		return h.once.lock(ctx, o, wait)
	case wait == 0:
		return h.session.Locks.TryLock(ctx, h.name, o)
	}
	o.MaxWait = max(wait, 0)
	return h.session.Locks.Lock(ctx, h.name, o)
}

// remaining returns what is left of a limit, which may be Forever.
func remaining(limit time.Duration, start lease.Instant) time.Duration {
	if limit == Forever {
		return Forever
	}
	return max(limit-elapsed.Now().Sub(start), 0)
}

func allowsRetry(limit time.Duration, start lease.Instant) bool {
	return limit == Forever || remaining(limit, start) > retryDelay
}
