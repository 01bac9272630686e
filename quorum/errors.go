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

// NoQuorumError reports that too few servers returned a usable response.
type NoQuorumError struct {
	Of    int         // the total number of servers
	Nodes []NodeError // the servers that failed or could not vote
}

// NodeError is the reason why one server failed or could not vote.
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
	text := fmt.Sprintf("%d of %d servers failed or could not vote: %s", len(e.Nodes), e.Of, strings.Join(each, "; "))
	if e.Minority() {
		return text
	}
	return "no quorum, " + text
}

// Minority reports whether the remaining servers still form a majority. Their response is then
// valid, and the error concerns only data that the failed servers alone may have.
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

// noQuorum combines the members' errors. The result is an outage unless so many members reject the
// request that the recovery of the others would not help, or a majority is only busy.
func (s *Store) noQuorum(errs []error) error {
	e := &NoQuorumError{Of: len(s.members)}
	kinds := make(map[driver.Kind]int)
	rejected, closed, crowded := 0, 0, 0
	for i, err := range errs {
		if err == nil {
			continue
		}
		e.Nodes = append(e.Nodes, NodeError{Node: s.members[i].Name, Err: err})
		kinds[kindOf(err)]++
		if !temporary(err) {
			rejected++
		}
		if driver.Closed(err) {
			closed++
		}
		if driver.Crowded(err) {
			crowded++
		}
	}
	kind := driver.Unavailable
	for k, n := range kinds {
		// Report a permanent kind of fault only if all failures are of that kind.
		if n == len(e.Nodes) {
			kind = k
		}
	}
	spare := e.Of - vote.Majority(e.Of)
	majorityResponds := crowded > 0 && len(e.Nodes)-crowded <= spare
	return &driver.Fault{
		Kind: kind, Err: e, Unrecognized: kind == driver.Unavailable && rejected > spare, Closed: closed > spare, Crowded: majorityResponds,
	}
}

// retryable reports whether a member's release failed and may succeed later.
func retryable(err error) bool {
	return err != nil && kindOf(err) == driver.Unavailable && !driver.Closed(err)
}

// temporary reports whether a member's error is known to end without a change of configuration.
func temporary(err error) bool {
	_, warming := errors.AsType[*recentlyStarted](err)
	return warming || driver.Outage(err) || driver.Crowded(err) || errors.Is(err, errBusy) || errors.Is(err, errNotHeld)
}

func kindOf(err error) driver.Kind {
	if f, ok := errors.AsType[*driver.Fault](err); ok {
		return f.Kind
	}
	return driver.Unavailable
}

func sameServer(a, b string) error {
	return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf(
		"%s and %s are the same server: specify each server only once", a, b)}
}

// timedOut adds the duration to a timeout error.
func timedOut(err error, timeout time.Duration) error {
	var end interface{ Timeout() bool }
	if errors.As(err, &end) && end.Timeout() {
		return &timeoutError{timeout, err}
	}
	return err
}

type timeoutError struct {
	timeout time.Duration
	err     error
}

func (e *timeoutError) Error() string { return fmt.Sprintf("no response within %v", e.timeout) }
func (e *timeoutError) Unwrap() error { return e.err }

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
