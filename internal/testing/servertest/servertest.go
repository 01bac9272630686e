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
// events in other processes; otherwise use a channel or testing/synctest.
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
	deadline := time.Now().Add(2 * Patience)
	for {
		began := time.Now()
		err := attempt()
		if err == nil {
			return
		}
		took := time.Since(began)
		if took < limit || time.Now().After(deadline) {
			t.Errorf("after %v: %v", took, err)
			return
		}
		t.Logf("repeating an attempt that took %v: %v", took, err)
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
