package quorum

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/vote"
)

// NoQuorumError says that too few servers gave an answer that counts.
type NoQuorumError struct {
	Of    int         // servers
	Nodes []NodeError // those that gave none
}

// NodeError is what one server said, or why it said nothing that counts.
type NodeError struct {
	Node string
	Err  error
}

func (e *NoQuorumError) Error() string {
	if warmup := e.warmup(); warmup != nil {
		return "no quorum: " + warmup.Error()
	}
	var each []string
	for _, n := range e.Nodes {
		each = append(each, n.Node+": "+n.Err.Error())
	}
	text := fmt.Sprintf("%d of %d servers gave no answer that counts: %s", len(e.Nodes), e.Of, strings.Join(each, "; "))
	if e.Minority() {
		return text
	}
	return "no quorum, " + text
}

// Minority reports that the others are a majority, whose answer stands: the error is about what
// only the missing ones may know.
func (e *NoQuorumError) Minority() bool { return len(e.Nodes) <= e.Of-vote.Majority(e.Of) }

// Unwrap returns the servers' errors, preceded by a [*WarmupError] if one applies.
func (e *NoQuorumError) Unwrap() []error {
	var errs []error
	if warmup := e.warmup(); warmup != nil {
		errs = append(errs, warmup)
	}
	for _, n := range e.Nodes {
		errs = append(errs, n.Err)
	}
	return errs
}

// noQuorum makes one error of what the members said.
func (s *Store) noQuorum(errs []error) error {
	e := &NoQuorumError{Of: len(s.members)}
	kinds := make(map[driver.Kind]int)
	for i, err := range errs {
		if err == nil {
			continue
		}
		e.Nodes = append(e.Nodes, NodeError{s.members[i].Name, err})
		kinds[kindOf(err)]++
	}
	kind := driver.Unavailable
	for k, n := range kinds {
		// Trouble that lasts is named before trouble that may pass only where it is all there is.
		if n == len(e.Nodes) {
			kind = k
		}
	}
	return &driver.Fault{Kind: kind, Err: e}
}

func kindOf(err error) driver.Kind {
	var f *driver.Fault
	if errors.As(err, &f) {
		return f.Kind
	}
	return driver.Unavailable
}

func sameServer(a, b string) error {
	return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf(
		"%s and %s are the same server, which has one vote; give each server once", a, b)}
}

// timedOut says how long a server had, where its error only says that it is over.
func timedOut(err error, patience time.Duration) error {
	var end interface{ Timeout() bool }
	if errors.As(err, &end) && end.Timeout() {
		return &silence{patience, err}
	}
	return err
}

// silence is a call that had no answer in its time.
type silence struct {
	patience time.Duration
	err      error
}

func (e *silence) Error() string { return fmt.Sprintf("no answer within %v", e.patience) }
func (e *silence) Unwrap() error { return e.err }

// WarmupError reports that servers started too recently to vote. Such a server may have lost locks
// that are still held, so it abstains until it has been up for [Options].LongestTTL.
//
// A [NoQuorumError] wraps one if waiting is enough to restore the quorum.
type WarmupError struct {
	Wait time.Duration // until enough of the servers that responded can vote
}

func (e *WarmupError) Error() string {
	return fmt.Sprintf("servers started too recently to vote; locks become available in %v", ceilSecond(e.Wait))
}

// warmup returns nil unless waiting for recently started servers restores the quorum.
func (e *NoQuorumError) warmup() *WarmupError {
	var waits []time.Duration
	for _, n := range e.Nodes {
		if started, ok := errors.AsType[*recentlyStarted](n.Err); ok {
			waits = append(waits, started.wait)
		}
	}
	missing := vote.Majority(e.Of) - (e.Of - len(e.Nodes))
	if missing <= 0 || missing > len(waits) {
		return nil
	}
	slices.Sort(waits)
	return &WarmupError{Wait: waits[missing-1]}
}

// recentlyStarted is the error of one server that cannot vote yet.
type recentlyStarted struct{ wait time.Duration }

func (e *recentlyStarted) Error() string {
	return fmt.Sprintf("started recently, can vote in %v", ceilSecond(e.wait))
}

func ceilSecond(d time.Duration) time.Duration { return (d + time.Second - 1).Truncate(time.Second) }
