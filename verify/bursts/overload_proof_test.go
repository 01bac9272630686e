//go:build unix && proof

package bursts

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

const (
	overloadProcesses = 4
	overloadCallers   = 50 // in each process
	crowdTime         = 3 * time.Second
	overloadWork      = 10 * time.Millisecond
	overloadPause     = 200 * time.Millisecond // the longest, before each call
)

func TestOverloadedLockKeepsServing(t *testing.T) {
	eachCell(t, []selection{
		{"go", storeNames, []operation{opOneShortWait}},
		{"python", []string{"redis", "postgres"}, []operation{opOneShortWait}},
		{"python", []string{"redis", "etcd"}, []operation{opOneRetry}},
	}, func(t *testing.T, c cell) {
		processes := openProcesses(t, c)
		capacity := overload(t, processes, opOneLock, 2)
		served := overload(t, processes, c.op, overloadCallers)
		t.Logf("%d callers were served, and %d without a limit on their wait", served, capacity)
		observer := newGoClient(t, openStore(t, c.directURL), c.namespace()).locks
		mustAcquirePromptly(t, observer)

		sharesClaims := c.op == opOneShortWait && c.store != "plain"
		if keepsRate := sharesClaims || c.store == "redis"; keepsRate && served < capacity/2 {
			t.Error("the lock has lost over half of its rate")
		}
	})
}

func TestReadersThatGaveUpDelayNoWriter(t *testing.T) {
	eachCell(t, []selection{
		{"go", []string{"redis", "postgres", "mysql", "etcd", "zookeeper"}, []operation{opOneShortRead}},
		{"python", []string{"postgres"}, []operation{opOneShortRead}},
	}, func(t *testing.T, c cell) {
		processes := openProcesses(t, c)
		writer := newGoClient(t, openStore(t, c.directURL), c.namespace()).locks
		must(t, writer.Do(t.Context(), crowdName, redlatch.Options{}, func(context.Context, *redlatch.Held) error {
			if served := overload(t, processes, c.op, overloadCallers); served > 0 {
				t.Errorf("%d readers held the lock beside the writer", served)
			}
			return nil
		}))
		mustAcquirePromptly(t, writer)
	})
}

// openProcesses returns clients that have connected to a store at nearRoundTrip.
func openProcesses(t *testing.T, c cell) (processes []client) {
	c.setRoundTrip(nearRoundTrip)
	for range overloadProcesses {
		process := c.openClient(t)
		(&load{client: process, op: opOneLock}).call()
		processes = append(processes, process)
	}
	return processes
}

// overload runs the callers of each process for crowdTime, and returns how many it has served.
func overload(t *testing.T, processes []client, op operation, callers int) (served int) {
	end := time.Now().Add(crowdTime)
	var loads []*load
	for _, process := range processes {
		l := &load{client: process, op: op, work: overloadWork}
		l.startCallers(callers, func() bool {
			if op != opOneLock {
				time.Sleep(rand.N(overloadPause))
			}
			return time.Now().Before(end)
		})
		loads = append(loads, l)
	}
	var a audit
	for _, l := range loads {
		results := slices.DeleteFunc(l.wait(t), func(r *result) bool { return r.Verdict == held })
		a.checkReplies(results, mayRefuse)
		served += count(results, func(r *result) bool { return completed(r) && r.returned.Before(end) })
	}
	a.report(t)
	return served
}

// mustAcquirePromptly checks that no abandoned claim blocks the crowd's lock.
func mustAcquirePromptly(t *testing.T, locks *redlatch.Locker) {
	t.Helper()
	began := time.Now()
	h, err := locks.Lock(t.Context(), crowdName, redlatch.Options{MaxWait: maxDelay})
	must(t, err)
	t.Logf("the lock was free after %v", time.Since(began).Round(time.Millisecond))
	must(t, h.Unlock())
}
