package quorum

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// member is one server and its health.
type member struct {
	Member
	s *Store

	mu         sync.Mutex
	breaker    vote.Breaker
	run        run              // the server process that responded last
	lastErr    error            // the result of the last call
	pending    []pendingRelease // unacknowledged releases, oldest first
	isRetrying bool             // a goroutine is retrying them
}

// pendingRelease is a claim to remove from a server. It is retried until the server acknowledges it
// or the claim has expired.
type pendingRelease struct {
	name, id string
	ticket   uint64
	seal     lease.Seal
	sentAt   lease.Instant // the time from which seal.For counts
	until    lease.Instant
	done     func() // called when no more attempts will be made; may be nil
}

var errSkipped = errors.New("skipped")

// call runs f with NodeTimeout and records the result in the circuit breaker.
func (m *member) call(ctx context.Context, f func(ctx context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, m.s.o.NodeTimeout)
	defer cancel()
	err := timedOut(f(limited), m.s.o.NodeTimeout)
	responded := err == nil || kindOf(err) != driver.Unavailable || driver.Crowded(err)
	m.mu.Lock()
	defer m.mu.Unlock()

	if !responded && errors.Is(err, context.Canceled) {
		return err // cancellation is not a server failure
	}
	m.lastErr = err
	if responded || ctx.Err() == nil { // neither is the caller's shorter deadline
		m.breaker.Report(elapsed.Now(), responded)
	}
	return err
}

// durable reports whether the server persists the writes that it acknowledges. The query has its
// own timeout: if it shared the join's, a healthy but distant server would lose its vote.
func (m *member) durable(id string) (bool, error) {
	var n lease.Node
	err := m.call(m.s.ctx, func(ctx context.Context) (err error) {
		n, err = m.Store.Node(ctx)
		return err
	})
	return err == nil && n.ID == id && n.Durable, err
}

// run tracks a server process between restarts, on the local clock.
type run struct {
	id            string
	firstResponse lease.Instant
	lastResponse  lease.Instant
	began         lease.Instant // the latest start time that its responses imply
}

// age returns a conservative estimate of the server's uptime. The reported uptime follows the
// server's wall clock, so a clock step can inflate it. age therefore uses the latest start time
// implied by any response, and no earlier than the last response before the restart. The result is
// never less than the time for which this process has observed the run, even if the clock steps
// back.
func (m *member) age(n lease.Node) time.Duration {
	if n.ID == "" {
		return n.Uptime
	}
	m.mu.Lock()
	defer m.mu.Unlock()

	now := elapsed.Now()
	began := now.Add(-n.Uptime)
	switch m.run.id {
	case n.ID:
		began = max(began, m.run.began)
	case "":
		m.run = run{id: n.ID, firstResponse: now}
	default:
		began = max(began, m.run.lastResponse)
		m.run = run{id: n.ID, firstResponse: now}
	}
	m.run.lastResponse = now
	m.run.began = began
	return max(now.Sub(began), now.Sub(m.run.firstResponse))
}

// allow reports whether the circuit breaker allows a call.
func (m *member) allow(now lease.Instant) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.breaker.Allow(now)
}

// skipError returns the error for a member that the circuit breaker skipped.
func (m *member) skipError(now lease.Instant) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	return fmt.Errorf("%w, unresponsive for %v: %w", errSkipped, m.breaker.Silent(now).Round(time.Millisecond), m.lastErr)
}

// targets selects the members to call: those that their circuit breakers allow or, if those do not
// form a majority, all of them.
func (s *Store) targets(now lease.Instant) []bool {
	targets := make([]bool, len(s.members))
	n := 0
	for i, m := range s.members {
		targets[i] = m.allow(now)
		if targets[i] {
			n++
		}
	}
	if n < vote.Majority(len(s.members)) {
		for i := range targets {
			targets[i] = true
		}
	}
	return targets
}

// undo removes a claim in the background.
func (m *member) undo(l pendingRelease) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.pending = append(m.pending, l)
	if m.isRetrying || m.s.ctx.Err() != nil {
		return
	}
	m.isRetrying = true
	m.s.work.Go(m.retryReleases)
}

// retryReleases retries the pending releases in sequence, so an unresponsive server needs only one
// goroutine.
func (m *member) retryReleases() {
	for failures := 0; ; {
		m.mu.Lock()
		if len(m.pending) == 0 {
			m.pending, m.isRetrying = nil, false
			m.mu.Unlock()
			return
		}
		l := m.pending[0]
		m.mu.Unlock()
		if l.until < elapsed.Now() { // the claim has expired
			m.finishFirst(l)
			continue
		}
		_, err := m.s.leaveAt(m, l)
		switch {
		case !retryable(err):
			failures = 0
			m.finishFirst(l)
			continue
		case m.s.ctx.Err() != nil:
			return
		case m.s.closing(): // do not delay Close with retries
			m.finishFirst(l)
			continue
		}
		failures++
		const (
			basePause    = 20 * time.Millisecond
			maxDoublings = 10 // prevents overflow
		)
		slept := elapsed.Pause(m.s.ctx, min(basePause<<min(failures, maxDoublings), time.Second))
		if !slept {
			return
		}
	}
}

// finishFirst completes the first pending release.
func (m *member) finishFirst(l pendingRelease) {
	m.mu.Lock()
	m.pending = m.pending[1:]
	m.mu.Unlock()
	l.finish()
}

// sealNow returns the seal with the elapsed time deducted. For a break, the server sets the
// duration.
func (l pendingRelease) sealNow() lease.Seal {
	s := l.seal
	if s.Victim != l.id {
		s.For = max(s.For-elapsed.Now().Sub(l.sentAt), 0)
	}
	return s
}

func (l pendingRelease) finish() {
	if l.done != nil {
		l.done()
	}
}
