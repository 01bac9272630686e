//go:build unix

package e2e

import (
	"strings"
	"testing"
)

// runningOnce starts a once job that runs until it is stopped.
func runningOnce(t *testing.T, store string, args ...string) *proc {
	t.Helper()
	p := start(t, store, append([]string{"once", "--ttl", longTTL, "-c", "echo started; exec sleep 1000"}, args...)...)
	return p.waitFor(&p.out, "started")
}

func TestRunningOnceJobIsNotReportedFree(t *testing.T) {
	t.Parallel()
	for _, period := range []string{"--per=day", "--slot=batch-7 --keep=1h"} {
		t.Run(period, func(t *testing.T) {
			t.Parallel()
			eachQueue(t, func(t *testing.T, store string) {
				runningOnce(t, store, strings.Fields(period+" job")...)
				full := listedNames(t, store, 1)[0]
				if doc := document(t, start(t, store, "is-held", "--json", "job").want(0).out.String()); doc["once_running"] != true {
					t.Errorf("is-held --json = %v, want once_running", doc)
				}
				if out := start(t, store, "who", "job").want(0).out.String(); !strings.HasPrefix(out, full+" is HELD") {
					t.Errorf("who printed %q, want the running job first", out)
				}
				waiter := start(t, store, "wait", "job")
				waiter.waitFor(&waiter.err, "waiting for job")
				wantContains(t, start(t, store, "break", "job", "--now", "--yes", "--reason", "stuck").want(0).err.String(), "broken: "+full)
				waiter.want(0)
				start(t, store, "is-held", "job").want(codeFree)
			})
		})
	}
}

func TestBreakDoesNotChooseBetweenOnceJobs(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	runningOnce(t, store, "--slot=a", "--keep=30d", "job")
	runningOnce(t, store, "--slot=b", "--keep=30d", "job")
	wantContains(t, start(t, store, "break", "job", "--yes", "--reason", "stuck").want(codeUsage).err.String(), "job@a", "job@b")
}

func TestNameWithAtSignIsNotAOnceJob(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	acquired(t, store, "--ttl", longTTL, "ann@example.com")
	start(t, store, "is-held", "ann").want(codeFree)
	wantContains(t, start(t, store, "break", "ann", "--yes", "--reason", "typo").want(0).err.String(), "already free")
}

func TestOnceStatusReportsFailedRun(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		once := func(args ...string) *proc {
			return start(t, store, append([]string{"once", "--slot=s", "--keep=30d"}, args...)...)
		}
		status := func() map[string]any { return document(t, once("--status", "--json", "job").want(0).out.String()) }

		wantContains(t, once("--status", "job").want(0).out.String(), "no run recorded")
		once("-c", "exit 3", "job").want(3)
		once("--owner", "ann", "-c", "exit 4", "job").want(4)
		wantContains(t, once("--status", "job").want(0).out.String(), "failed (exit code 4)", "ann")
		if doc := status(); doc["state"] != "never" || doc["last_failure"] == nil {
			t.Errorf("status after a failure = %v", doc)
		}
		once("--status", "--require-success", "job").want(1)

		once("--reset", "--yes", "job").want(0)
		if doc := status(); doc["last_failure"] != nil {
			t.Errorf("status after a reset = %v", doc)
		}
		once("-c", "exit 5", "job").want(5)
		once("-c", "true", "job").want(0)
		wantContains(t, once("--status", "--require-success", "job").want(0).out.String(), "completed by")
	})
}

func TestOnceNeedsAZoneOutsideUTC(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		zone, flags string
		isRejected  bool
	}{
		{"Europe/Helsinki", "-q --per day", true},
		{"Europe/London", "--per week", true}, // also in winter
		{"Europe/Helsinki", "--per day --tz UTC", false},
		{"Europe/Helsinki", "--per day --json", true},
		{"Europe/Helsinki", "--per hour", false},
		{"UTC", "--per day", false},
		{"Europe/Helsinki", "--schedule @daily --history=false", true},
		{"Europe/Helsinki", "--schedule @daily --tz UTC", false},
	} {
		p := startEnv(t, environ(urlVariable+"=file:"+t.TempDir(), "TZ="+c.zone), strings.Fields("once "+c.flags+" job echo ran")...)
		isRejected := p.code() == codeUsage && p.out.String() == "" && strings.Contains(p.err.String(), "needs a time zone")
		if isRejected != c.isRejected || (!isRejected && p.code() != 0) {
			t.Errorf("TZ=%s once %s: exit code %d, stderr %q", c.zone, c.flags, p.code(), p.err.String())
		}
	}
}

// With an assumed zone, these would report or clear another period than the job's.
func TestStatusAndResetNeedAZoneOutsideUTC(t *testing.T) {
	t.Parallel()
	for _, window := range []string{"--per month", "--schedule @monthly"} {
		env := environ(urlVariable+"=file:"+t.TempDir(), "TZ=Europe/Helsinki")
		once := func(args string) *proc { return startEnv(t, env, strings.Fields("once "+window+" "+args)...) }
		for _, action := range []string{"--status", "--reset --yes"} {
			wantContains(t, once(action+" job").want(codeUsage).err.String(), "needs a time zone", "--tz UTC")
			once(action + " --tz UTC job").want(0)
		}
	}
}

func TestSlotRequiresKeep(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	wantContains(t, start(t, store, "once", "--slot", "a", "job", "true").want(codeUsage).err.String(), "--keep 365d")
	start(t, store, "once", "--slot", "a", "--keep", "365d", "job", "true").want(0)
	start(t, store, "once", "--slot", "a", "--status", "--require-success", "job").want(0)
	start(t, store, "once", "--slot", "a", "--reset", "--yes", "job").want(0)
	start(t, store, "once", "--slot", "a", "--status", "--require-success", "job").want(1)
}
