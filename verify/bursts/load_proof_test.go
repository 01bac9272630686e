//go:build unix && proof

package bursts

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

const (
	// patience limits every wait. Only a call that hangs should reach it.
	patience = 5 * time.Minute

	// workTime lets the jobs of a burst overlap.
	workTime = 50 * time.Millisecond
)

// A result describes one call.
type result struct {
	reply

	name     string
	ran      bool // its work has finished
	began    time.Time
	returned time.Time
}

// A load is a set of calls with one operation and different names.
type load struct {
	client client
	op     operation
	prefix string // of the names
	work   time.Duration
	worked func() // if not nil, it is called at the end of each call's work

	running sync.WaitGroup

	mu      sync.Mutex
	results []*result // in the order in which the calls began
}

// call makes the next call. Loads with the same prefix use the same sequence of names.
func (l *load) call() {
	l.mu.Lock()
	r := &result{name: fmt.Sprintf("%sjobs/%d", l.prefix, len(l.results)), began: time.Now()}
	l.results = append(l.results, r)
	l.mu.Unlock()

	r.reply = l.client.call(l.op, r.name, l.work, func() {
		r.ran = true
		if l.worked != nil {
			l.worked()
		}
	})
	r.returned = time.Now()
}

// start starts n calls at once.
func (l *load) start(n int) {
	for range n {
		l.running.Go(l.call)
	}
}

// startCallers starts n callers. Each makes one call after another, for as long as more returns true.
func (l *load) startCallers(n int, more func() bool) {
	for range n {
		l.running.Go(func() {
			for more() {
				l.call()
			}
		})
	}
}

// wait returns the results when all calls have returned.
func (l *load) wait(t *testing.T) []*result {
	t.Helper()
	await(t, "all calls to return", l.finished())
	return l.results
}

// finished returns a channel that is closed when all calls have returned.
func (l *load) finished() <-chan struct{} {
	finished := make(chan struct{})
	go func() {
		l.running.Wait()
		close(finished)
	}()
	return finished
}

func await(t *testing.T, what string, happened <-chan struct{}) {
	t.Helper()
	select {
	case <-happened:
	case <-time.After(patience):
		t.Fatalf("waited %v for %s", patience, what)
	}
}

func count(results []*result, matches func(*result) bool) (n int) {
	for _, r := range results {
		if matches(r) {
			n++
		}
	}
	return n
}

func ran(r *result) bool           { return r.ran }
func completed(r *result) bool     { return r.ran && r.Verdict == succeeded }
func refusedAsBusy(r *result) bool { return !r.ran && r.Verdict == busy }
