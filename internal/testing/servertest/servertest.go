// Package servertest runs real servers for tests and verification commands, each on a free loopback
// port with its own directory. Servers can be paused, killed and restarted. For network faults, see
// [Link] and package relay.
//
// The package queries servers with its own minimal clients, independently of the code under test.
package servertest

import (
	"flag"
	"strconv"
	"testing"
	"time"
)

// Patience is the timeout for events that should happen immediately. Only a hang should reach it,
// even on a busy machine.
const Patience = time.Minute

// Eventually polls condition and fails the test if it is not true within the given time. Use it for
// events in other processes; otherwise use a channel or testing/synctest. Do not use it to repeat an
// action that must succeed the first time; see [RetryIfSlow].
func Eventually(t testing.TB, within time.Duration, what string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(within)
	for pause := time.Millisecond; !condition(); pause = min(2*pause, 20*time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("still waiting after %v for: %s", within, what)
		}
		time.Sleep(pause)
	}
}

// RetryIfSlow fails the test if attempt returns an error. It is for behavior that has a time limit,
// which a busy machine can miss. A failed attempt is repeated only if it took at least that limit.
func RetryIfSlow(t testing.TB, limit time.Duration, attempt func() error) {
	t.Helper()
	retryAfterDelay(t, limit, "duration", func() (time.Duration, error) {
		began := time.Now()
		err := attempt()
		return time.Since(began), err
	})
}

// RetryIfStalled is like [RetryIfSlow], for an attempt that always takes long, such as one that waits
// for a lease to end. A failed attempt is repeated only if this process stalled for at least limit.
func RetryIfStalled(t testing.TB, limit time.Duration, attempt func() error) {
	t.Helper()
	retryAfterDelay(t, limit, "longest stall", func() (stall time.Duration, err error) {
		done, longest := make(chan struct{}), make(chan time.Duration)
		began := time.Now()
		go func() { longest <- longestStall(began, done) }()
		defer func() { // also if attempt calls Fatal
			close(done)
			stall = <-longest
		}()
		return 0, attempt()
	})
}

// longestStall returns the longest delay of a repeating timer, from began until done is closed.
func longestStall(began time.Time, done <-chan struct{}) (longest time.Duration) {
	const interval = 20 * time.Millisecond
	last := began
	for ended := false; !ended; {
		select {
		case <-done:
			ended = true
		case <-time.After(interval):
		}
		now := time.Now()
		longest = max(longest, now.Sub(last)-interval)
		last = now
	}
	return longest
}

// retryAfterDelay repeats a failed attempt if it measured a delay of at least limit.
func retryAfterDelay(t testing.TB, limit time.Duration, measure string, attempt func() (time.Duration, error)) {
	t.Helper()
	deadline := time.Now().Add(2 * Patience)
	for {
		delay, err := attempt()
		if err == nil {
			return
		}
		if delay < limit || time.Now().After(deadline) {
			t.Errorf("%v (%s: %v)", err, measure, delay)
			return
		}
		t.Logf("repeating a failed attempt: %v (%s: %v)", err, measure, delay)
	}
}

// DefaultParallel sets go test's -parallel to n, unless it was given. Call it from TestMain in a
// package whose tests mostly wait.
func DefaultParallel(n int) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", strconv.Itoa(n))
	}
}
