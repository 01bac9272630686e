package agent

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

const (
	longWait     = 30 * time.Second // a wait without a limit is reported after this time
	maxLongWaits = 8                // the most names that are reported within one longWait
)

// awaitedKey is the context key of a pointer to the name for which a request waits in the store.
type awaitedKey struct{}

// watchLongWait adds one warning if a wait without a limit passes longWait. A candidate is exempt,
// because a standby waits on purpose. The caller must wait with the returned context, and call stop
// when the wait is over.
func (h *hold) watchLongWait(ctx context.Context) (_ context.Context, stop func()) {
	hasLimit := h.wait != Forever || h.options.MaxAttempts > 0
	if hasLimit || h.candidate {
		return ctx, func() {}
	}
	var awaited atomic.Pointer[string]
	var isOver atomic.Bool
	timer := time.AfterFunc(longWait, func() {
		name := h.name
		if h.once != nil {
			name = h.once.key.lock // the request may be waiting in its flightGroup
		}
		name = valueOr(awaited.Load(), name)
		if !h.session.longWaits.admit(name) {
			return
		}
		if state := h.session.describeLock(ctx, name); !isOver.Load() {
			h.session.agent.Warn(fmt.Sprintf("still waiting for lock %q after %v: %s", name, longWait, state))
		}
	})
	return context.WithValue(ctx, awaitedKey{}, &awaited), func() {
		isOver.Store(true)
		timer.Stop()
	}
}

// describeLock returns a clause that names the oldest holder of a lock.
func (s *session) describeLock(ctx context.Context, name string) string {
	q, err := s.Locks.Inspect(ctx, name)
	if err != nil {
		return "its holder is unknown: " + err.Error()
	}
	oldest := slices.IndexFunc(q.Claims, lease.Entry.Held)
	if oldest < 0 {
		return "it has no holder now, so ask `redlatch who` what blocks it"
	}
	held := redlatch.HeldError{Holder: q.Claims[oldest].Holder()}
	return "it is " + held.Error()
}

// longWaitLimiter keeps a crowd of waiters from flooding the store and the client's log.
type longWaitLimiter struct {
	mu     sync.Mutex
	recent map[string]bool // the names that were admitted within the last longWait
}

// admit reports whether a long wait for the name may be reported now.
func (l *longWaitLimiter) admit(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent[name] || len(l.recent) == maxLongWaits {
		return false
	}
	if l.recent == nil {
		l.recent = make(map[string]bool)
	}
	l.recent[name] = true
	time.AfterFunc(longWait, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.recent, name)
	})
	return true
}
