//go:build unix && proof

package bursts

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/jobstate"
)

const (
	// maxDelay is the longest that a bystander's call may take. It also limits how long the callers of
	// a cache entry wait after its first load has failed.
	maxDelay = 2 * time.Second

	// bystanderPause precedes each of a bystander's calls, so the first one follows the crowd's.
	bystanderPause = 100 * time.Millisecond
)

// crowdSizes has the number of calls for each operation of a crowd. Each run of a job locks a name of
// its own, so the runs only just outnumber the 64 turns of histories. More would be an ordinary burst.
var crowdSizes = map[operation]int{opOneReadLock: 1000, opOneTryLock: 1500, opSlots: 600, opOneJob: 80, opOneEntry: 500}

func TestCrowdDelaysNoOtherName(t *testing.T) {
	operations := []operation{opOneReadLock, opOneTryLock, opSlots, opOneJob, opOneEntry}
	eachCell(t, []selection{
		{"go", storeNames, operations},
		{"python", []string{"redis", "postgres", "etcd"}, operations},
	}, testCrowd)
}

func testCrowd(t *testing.T, c cell) {
	c.setRoundTrip(farRoundTrip)
	process := c.openClient(t)
	acquireBystander(t, process, bystanderTTL)
	warmUp := &load{client: process, op: opScheduled, prefix: "warm-up/"} // opens the connections
	warmUp.start(fewCallers)
	warmUp.wait(t)

	crowd := &load{client: process, op: c.op, prefix: "crowd/", work: workTime}
	bystanders := []*load{
		{client: process, op: opBriefWait, prefix: "locks/"},
		{client: process, op: opScheduled, prefix: "histories/"},
	}
	began := time.Now()
	crowd.start(callCount(crowdSizes[c.op]))
	for _, l := range bystanders {
		l.startBystander(crowd.finished())
	}
	results := crowd.wait(t)
	t.Log(summary(results, time.Since(began)))

	var a audit
	for _, l := range bystanders {
		a.checkBystander(t, l.op, l.wait(t))
	}
	a.closeClient(process)
	for _, l := range bystanders {
		a.checkStore(t, c.deployment, c.namespace(), l.op, l.results)
	}
	a.checkCrowd(t, c, results)
	a.report(t)
}

// startBystander starts a caller that makes one call at a time, until finished is closed. Overlapping
// calls would themselves overload a client that has one connection.
func (l *load) startBystander(finished <-chan struct{}) {
	l.running.Go(func() {
		for {
			time.Sleep(bystanderPause)
			l.call()
			select {
			case <-finished:
				return
			default:
			}
		}
	})
}

// checkBystander checks calls for names that the crowd does not use.
func (a *audit) checkBystander(t *testing.T, op operation, results []*result) {
	a.checkReplies(results, mustRunAll)
	var longest time.Duration
	for _, r := range results {
		took := r.returned.Sub(r.began).Round(time.Millisecond)
		longest = max(longest, took)
		if took > maxDelay {
			a.add(faultDelayed, fmt.Sprint(r.name, " took ", took))
		}
	}
	t.Logf("the longest of the bystander's %d calls of %s took %v", len(results), op, longest)
}

// checkCrowd checks the calls of the crowd, and the state in which they have left its name.
func (a *audit) checkCrowd(t *testing.T, c cell, results []*result) {
	if count(results, ran) == 0 {
		t.Error("no job ran")
	}
	switch c.op {
	case opOneEntry:
		a.checkFailedLoad(t, results)
		return
	case opOneTryLock:
		results = slices.DeleteFunc(results, func(r *result) bool { return r.Verdict == held })
	}
	a.checkReplies(results, mustRunAll)

	name := crowdName
	if c.op == opSlots {
		name = semaphoreName
	}
	a.checkStore(t, c.deployment, c.namespace(), opLock, []*result{{name: name}})
	if c.op != opOneJob {
		return
	}
	locks := newGoClient(t, openStore(t, c.directURL), c.namespace()).locks
	history, err := jobstate.Of(locks).History(t.Context(), crowdName)
	must(t, err)
	if history == nil || history.LastSuccess == nil || history.Failed() {
		a.add(faultNoHistory, crowdName)
	}
}

// checkFailedLoad checks that only the caller whose load has failed gets an error, and that one more
// load promptly serves all others.
func (a *audit) checkFailedLoad(t *testing.T, results []*result) {
	failed := slices.DeleteFunc(slices.Clone(results), func(r *result) bool { return r.Verdict == succeeded })
	if len(failed) == 0 {
		t.Fatal("no caller got the error of the first load")
	}
	if len(failed) > 1 || failed[0].Verdict != loadFailed {
		a.add(faultSkipped, fmt.Sprintf("%d callers failed, the last with: %s", len(failed), failed[len(failed)-1].Message))
	}
	if loads := count(results, ran); loads > 1 {
		a.add(faultRepeated, fmt.Sprint(loads, " loads succeeded"))
	}
	last := slices.MaxFunc(results, func(a, b *result) int { return a.returned.Compare(b.returned) })
	waited := last.returned.Sub(failed[0].returned).Round(time.Millisecond)
	t.Logf("the last caller returned %v after the first load had failed", waited)
	if waited > maxDelay {
		a.add(faultDelayed, fmt.Sprint(last.name, " returned ", waited, " after the first load had failed"))
	}
}
