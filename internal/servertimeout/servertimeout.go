// Package servertimeout adds a database's own timeout to the error of a call that it delayed.
//
// The SQL stores repeat a statement that the server has ended, until the call's deadline. Without
// the server's error, the call would report only that it got no response. The error is kept for the
// whole store, because the statement may belong to a batch that outlives the call.
package servertimeout

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// ErrEnded is wrapped by the errors that [Latest.Explain] extends.
var ErrEnded = errors.New("the server ended an earlier statement")

// A Source is a backend of package engine that records its server's timeouts.
type Source interface{ ServerTimeout() *Latest }

// Latest is a server's most recent timeout. The zero value has none.
type Latest struct {
	mu      sync.Mutex
	message string
	until   lease.Instant
}

// Record records the error with which the server has just ended a statement.
func (l *Latest) Record(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.message, l.until = err.Error(), elapsed.Now().Add(lease.CallTimeout)
}

// Explain adds a recent timeout to an expired deadline, and returns any other error unchanged. It
// adds only the server's text, so the classification of err stays the same.
func (l *Latest) Explain(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrEnded) {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.message == "" || elapsed.Now() > l.until {
		return err
	}
	return fmt.Errorf("%w; %w: %s", err, ErrEnded, l.message)
}
