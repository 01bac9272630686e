//go:build unix && proof

package bursts

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

const (
	// concurrentOutages is how many cells run at a time. They mostly wait for timeouts.
	concurrentOutages = 4

	// During a burst, the fault comes when jobsBeforeFault have run. lateCalls follow it, so that some
	// are refused even if the whole burst has already been granted.
	jobsBeforeFault = 20
	lateCalls       = 100

	// These limits count from the fault. They are three times what an idle machine needs: one call's
	// timeout for the first report, and those of a release and a history for the last return.
	firstReportLimit = 15 * time.Second
	lastReturnLimit  = 45 * time.Second

	// A job that has run first retries its result for as long as its lease lasts.
	lastJobReturnLimit = redlatch.DefaultTTL + lastReturnLimit
)

// An outageKind is a fault and its moment.
type outageKind struct {
	name        string
	hangs       bool // otherwise the servers crash
	duringBurst bool // otherwise just before it
}

var outageKinds = []outageKind{
	{name: "crash_before"},
	{name: "crash_during", duringBurst: true},
	{name: "hang_before", hangs: true},
	{name: "hang_during", hangs: true, duringBurst: true},
}

// isDefault reports whether a cell runs without -all.
func (k outageKind) isDefault(language, store string) bool {
	if language == "go" {
		return k.duringBurst
	}
	return !k.duringBurst && (store == "plain" || store == "postgres")
}

// On Redlock, the fault affects a majority of the servers. On a Cluster, it affects one shard.
func TestOutageIsReportedInBurst(t *testing.T) {
	for _, language := range []string{"go", "python"} {
		for _, store := range []string{"redis", "plain", "redlock", "cluster", "postgres", "mysql", "etcd", "zookeeper"} {
			for _, kind := range outageKinds {
				if !*allCells && !kind.isDefault(language, store) {
					continue
				}
				t.Run(language+"/"+store+"/"+kind.name, func(t *testing.T) {
					t.Parallel()
					kind.test(t, cell{deployment: deployments[store](t), language: language, op: opScheduled})
				})
			}
		}
	}
}

func (k outageKind) test(t *testing.T, c cell) {
	c.setRoundTrip(nearRoundTrip)
	process := c.openClient(t)
	if r := process.call(c.op, "connect", 0, func() {}); r.Verdict != succeeded {
		t.Fatalf("a job failed before the fault: %s", r.Message)
	}

	early := &load{client: process, op: c.op, work: workTime, prefix: "early/"}
	late := &load{client: process, op: c.op, work: workTime, prefix: "late/"}
	calls := callCount(1000)
	if k.duringBurst {
		startAndAwaitJobs(t, early, calls)
		calls = lateCalls
	}
	if k.hangs {
		c.hang()
	} else {
		c.crash()
	}
	faultTime := time.Now()
	late.start(calls)

	var a audit
	if k.duringBurst {
		a.checkOutage(t, "before the fault", early.wait(t), faultTime)
	}
	reports := a.checkOutage(t, "after the fault", late.wait(t), faultTime)
	a.report(t)
	if len(reports) == 0 || slices.Min(reports) > firstReportLimit {
		t.Errorf("no new call reported the outage within %v", firstReportLimit)
	}
}

// startAndAwaitJobs starts a burst, and returns when jobsBeforeFault have run.
func startAndAwaitJobs(t *testing.T, l *load, calls int) {
	var worked atomic.Int64
	enoughWorked := make(chan struct{})
	l.worked = func() {
		if worked.Add(1) == jobsBeforeFault {
			close(enoughWorked)
		}
	}
	l.start(calls)
	select {
	case <-enoughWorked:
	case <-l.finished():
		if n := worked.Load(); n < jobsBeforeFault {
			t.Fatalf("only %d jobs ran on the healthy store", n)
		}
	}
}

// checkOutage checks calls that began at the described time. It returns how long after the fault each
// report of an outage came.
func (a *audit) checkOutage(t *testing.T, began string, results []*result, faultTime time.Time) (reports []time.Duration) {
	var lastReturn, lastJobReturn time.Duration
	for _, r := range results {
		after := r.returned.Sub(faultTime)
		if r.ran {
			lastJobReturn = max(lastJobReturn, after)
		} else {
			lastReturn = max(lastReturn, after)
		}
		switch {
		case r.ran, after < 0:
		case r.Verdict == outage:
			reports = append(reports, after)
		default:
			a.add(faultNoOutage, fmt.Sprintf("a call that began %s: %s", began, r.Message))
		}
	}
	reported := "none reported the outage"
	if len(reports) > 0 {
		reported = fmt.Sprintf("%d reported the outage after %.1f to %.1f s", len(reports), slices.Min(reports).Seconds(), slices.Max(reports).Seconds())
	}
	t.Logf("%d calls began %s: %d ran and returned within %.1f s, and %s", len(results), began, count(results, ran), lastJobReturn.Seconds(), reported)
	if lastReturn > lastReturnLimit {
		t.Errorf("a call that began %s and did not run took longer than %v", began, lastReturnLimit)
	}
	if lastJobReturn > lastJobReturnLimit {
		t.Errorf("a job that began %s took longer than %v", began, lastJobReturnLimit)
	}
	return reports
}
