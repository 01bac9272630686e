//go:build unix && proof

package bursts

import (
	"sync"
	"testing"
	"time"
)

// An operation is a use of a lock. goClient and worker.py implement each with default options.
type operation string

const (
	opLock        operation = "lock"          // waits for up to lockWait
	opTryLock     operation = "try_lock"      // does not wait
	opOnce        operation = "once"          // runs once in a window
	opMark        operation = "mark"          // its work follows the first mark
	opHoldAtLeast operation = "hold_at_least" // does not wait, and leaves a seal
	opFill        operation = "fill"          // its work loads a cached value
	opSlots       operation = "slots"         // all calls share one semaphore
	opHistory     operation = "history"       // like opLock, with a pause check and a history
	opScheduled   operation = "scheduled"     // runs once in a slot, with a pause check and a history

	// opFillOrLoad is like opFill, but loads without the lock during an outage.
	opFillOrLoad operation = "fill_or_load"

	// opBriefWait is like opLock, but waits for up to briefWait.
	opBriefWait operation = "brief_wait"

	// All calls of these operations use crowdName.
	opOneReadLock operation = "one_read_lock" // like opLock, but shared
	opOneTryLock  operation = "one_try_lock"  // like opTryLock
	opOneJob      operation = "one_job"       // like opScheduled, with a slot for each call
	opOneEntry    operation = "one_entry"     // like opFill, but the first load fails after failingLoadTime

	opOneLock      operation = "one_lock"       // like opLock
	opOneShortWait operation = "one_short_wait" // waits for up to shortWait
	opOneShortRead operation = "one_short_read" // like opOneShortWait, but shared
	opOneRetry     operation = "one_retry"      // makes two attempts, with a claim of its own
)

// worker.py has the same values.
const (
	window          = time.Hour
	lockWait        = 30 * time.Second
	briefWait       = time.Second
	shortWait       = 90 * time.Millisecond
	failingLoadTime = time.Second
	crowdName       = "crowd"
	slotName        = "a"
	semaphoreName   = "semaphore"
	semaphoreSize   = 100
	bystanderName   = "bystander"
)

// A verdict classifies the error of a call.
type verdict string

const (
	succeeded   verdict = "ok"
	busy        verdict = "busy" // the store is unavailable, but not down
	outage      verdict = "outage"
	lost        verdict = "lost"
	alreadyDone verdict = "done"
	held        verdict = "held"
	loadFailed  verdict = "load_failed"
	otherError  verdict = "other"
)

// A reply is what a call returned.
type reply struct {
	Verdict verdict `json:"verdict"`
	Message string  `json:"message"`
}

// A client is one process's connection to a namespace of a store.
type client interface {
	// call performs an operation whose work takes the given time. It calls worked at the end of that
	// work. It is safe for concurrent use.
	call(op operation, name string, work time.Duration, worked func()) reply

	acquireBystander(ttl time.Duration) reply
	releaseBystander() reply

	// close ends the client as a program does before it exits. It returns the client's warnings.
	close() []string
}

var languages = map[string]func(t *testing.T, url, namespace string) client{
	"go":     openGoClient,
	"python": startPythonClient,
}

// A warningLog is safe for concurrent use.
type warningLog struct {
	mu       sync.Mutex
	messages []string
}

func (l *warningLog) add(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.messages = append(l.messages, message)
}

func (l *warningLog) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()

	return l.messages
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
