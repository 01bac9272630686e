//go:build unix && proof

package bursts

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/once"
)

// A fault is a kind of wrong behavior.
type fault string

const (
	faultOutage      fault = "errors that claim an outage"
	faultLost        fault = "lost locks"
	faultBystander   fault = "failures of the bystander"
	faultRefused     fault = "calls refused as busy"
	faultSkipped     fault = "calls that did not run for another reason"
	faultUnconfirmed fault = "errors after the work"
	faultWarning     fault = "warnings"
	faultUnrecorded  fault = "completed jobs without a record"
	faultFalseRecord fault = "records of jobs that did not run"
	faultNoHistory   fault = "completed jobs without a success in their history"
	faultLeft        fault = "locks still held after the client was closed"
	faultUnreadable  fault = "jobs that the audit could not read"
	faultRepeated    fault = "completed jobs that ran again"
	faultNoOutage    fault = "refusals that do not report the outage"
	faultDelayed     fault = "calls that a crowd has delayed"
)

// An audit collects the faults of a cell. It is safe for concurrent use.
type audit struct {
	mu       sync.Mutex
	examples map[fault][]string
}

func (a *audit) add(f fault, example string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.examples == nil {
		a.examples = make(map[fault][]string)
	}
	a.examples[f] = append(a.examples[f], example)
}

// report fails the test once for each kind of fault.
func (a *audit) report(t *testing.T) {
	t.Helper()
	for _, f := range slices.Sorted(maps.Keys(a.examples)) {
		t.Errorf("%s: %d, such as: %s", f, len(a.examples[f]), a.examples[f][0])
	}
}

// A policy says whether a healthy store may refuse calls.
type policy bool

const (
	mustRunAll policy = false
	mayRefuse  policy = true // as busy, and before their work starts
)

// checkReplies checks the first calls of their names, on a healthy store.
func (a *audit) checkReplies(results []*result, p policy) {
	for _, r := range results {
		switch {
		case completed(r):
		case r.Verdict == lost:
			a.add(faultLost, r.Message)
		case r.ran:
			a.add(faultUnconfirmed, r.Message)
		case r.Verdict == outage:
			a.add(faultOutage, r.Message)
		case r.Verdict != busy:
			a.add(faultSkipped, r.name+": "+r.Message)
		case p == mustRunAll:
			a.add(faultRefused, r.Message)
		}
	}
}

// closeClient releases the bystander's lock, and closes the client.
func (a *audit) closeClient(c client) {
	if r := c.releaseBystander(); r.Verdict != succeeded {
		a.add(faultBystander, r.Message)
	}
	for _, warning := range c.close() {
		a.add(faultWarning, warning)
	}
}

// fewCallers is a number of concurrent calls that is no burst.
const fewCallers = 16

// checkStore compares the results with what a new client reads from the store.
func (a *audit) checkStore(t *testing.T, d *deployment, namespace string, op operation, results []*result) {
	locks := newGoClient(t, openStore(t, d.directURL), namespace).locks
	if op == opSlots {
		results = []*result{{name: semaphoreName}}
	}
	var readers sync.WaitGroup
	for part := range slices.Chunk(results, len(results)/fewCallers+1) {
		readers.Go(func() {
			for _, r := range part {
				if err := a.checkJob(t.Context(), locks, op, r); err != nil {
					a.add(faultUnreadable, err.Error())
				}
			}
		})
	}
	readers.Wait()
}

func (a *audit) checkJob(ctx context.Context, locks *redlatch.Locker, op operation, r *result) error {
	held, recorded, err := readLock(ctx, locks, op, r.name)
	if err != nil {
		return err
	}
	if held {
		a.add(faultLeft, r.name)
	}
	leavesRecord := !slices.Contains([]operation{opLock, opBriefWait, opTryLock, opSlots, opHistory}, op)
	if r.ran && leavesRecord && !recorded {
		a.add(faultUnrecorded, r.name)
	}
	if !r.ran && recorded {
		a.add(faultFalseRecord, r.name)
	}

	hasHistory := op == opHistory || op == opScheduled
	if !r.ran || !hasHistory {
		return nil
	}
	history, err := jobstate.Of(locks).History(ctx, r.name)
	if err != nil {
		return err
	}
	if history == nil || history.LastSuccess == nil {
		a.add(faultNoHistory, r.name)
	}
	return nil
}

// readLock reports whether a job's lock has a holder, and whether it has a record that keeps the
// job from running again.
func readLock(ctx context.Context, locks *redlatch.Locker, op operation, name string) (held, recorded bool, err error) {
	if op == opMark { // on most stores, a mark is a lease
		state, err := once.Look(ctx, locks, name, once.Every(window), time.Now())
		return len(state.Running) > 0, state.Done != nil, err
	}
	if op == opScheduled {
		name = once.Slot(slotName, window).Lock(name, time.Now())
	}
	queue, err := locks.Inspect(ctx, name)
	return len(queue.Holders()) > 0, queue.Seal().For > 0, err
}
