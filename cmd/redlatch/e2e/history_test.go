//go:build unix

package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// jobsOf returns the jobs that history --json prints.
func jobsOf(t *testing.T, store string, args ...string) []view.Job {
	t.Helper()
	out := start(t, store, append([]string{"history", "--json"}, args...)...).want(0).out.String()
	var doc struct{ Jobs []view.Job }
	if err := json.Unmarshal([]byte(out), &doc); err != nil {
		t.Fatalf("%v in %q", err, out)
	}
	return doc.Jobs
}

func TestHistoryOutcomes(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "run", "--history", "x", "true").want(0)
	start(t, store, "run", "--history", "x", "sh", "-c", "exit 7").want(7)
	start(t, store, "run", "--history", "--max-runtime", "10ms", "x", "sleep", "600").want(124)
	p := start(t, store, "run", "--history", "x", "sleep", "600")
	waitForOutcome := func(want string) {
		servertest.Eventually(t, waitTimeout, "a run that is "+want, func() bool {
			return slices.ContainsFunc(jobsOf(t, store, "x")[0].Runs, func(r *view.Run) bool { return r.Outcome == want })
		})
	}
	waitForOutcome("running")
	p.signal(syscall.SIGKILL)
	waitForOutcome("abandoned")

	var outcomes []string
	for _, r := range jobsOf(t, store, "x")[0].Runs {
		outcomes = append(outcomes, r.Outcome)
	}
	slices.Sort(outcomes) // a stall can shift the recorded start of a short run
	if got, want := strings.Join(outcomes, " "), "abandoned failed max_runtime ok"; got != want {
		t.Errorf("outcomes = %s, want %s", got, want)
	}
	if job := jobsOf(t, store, "--limit", "1")[0]; len(job.Runs) != 1 || job.LastSuccess == nil {
		t.Errorf("with --limit 1: %+v", job)
	}
	wantContains(t, start(t, store, "history", "x").want(0).out.String(), "x: failed", "failed (exit 7)")
}

func TestHistoryLateAndForget(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "run", "--expect", "1ms", "a/overdue", "true").want(0)
	start(t, store, "run", "--expect", "25h", "b/timely", "true").want(0)
	servertest.Eventually(t, waitTimeout, "the deadline", func() bool { return jobsOf(t, store, "a/")[0].Late })
	if out := start(t, store, "history", "--late").want(1).out.String(); !strings.Contains(out, "a/overdue  late") || strings.Contains(out, "timely") {
		t.Errorf("history --late printed %q", out)
	}
	start(t, store, "history", "--late", "-q", "b/").want(0).wantSilent()

	start(t, store, "pause", "a/", "--for", "1h").want(0)
	start(t, store, "history", "--late").want(0)
	start(t, store, "resume", "a/").want(0)
	start(t, store, "history", "--late", "--json", "a/overdue").want(1)

	for _, want := range []bool{true, false} {
		if doc := document(t, start(t, store, "history", "--forget", "--json", "a/overdue").want(0).out.String()); doc["forgotten"] != want {
			t.Errorf("history --forget printed %v, want forgotten = %v", doc, want)
		}
	}
	start(t, store, "history", "--late").want(0)
	wantContains(t, start(t, store, "history", "--late", "a/overdue").want(1).err.String(), "no recorded runs")
}

func TestHistorySettings(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	env := configured(t, "[locks.\"on/*\"]\nexpect = \"2h\"\n[locks.\"*/off\"]\nhistory = false\n", urlVariable+"="+store)
	for _, line := range []string{"run plain", "once --per day daily", "once --per day daily/off", "run on/off", "run --history=false on/flag"} {
		startEnv(t, env, append(strings.Fields(line), "true")...).want(0)
	}
	startEnv(t, append(slices.Clone(env), "REDLATCH_HISTORY=1"), "run", "variable", "true").want(0)
	startEnv(t, append(slices.Clone(env), "REDLATCH_EXPECT=1h"), "run", "outer", binary, "run", "nested", "true").want(0)
	got := map[string]time.Duration{}
	for _, job := range jobsOf(t, store) {
		got[job.Name] = time.Duration(*cmp.Or(job.ExpectMS, new(int64))) * time.Millisecond
	}
	if want := "map[daily:0s on/off:2h0m0s outer:1h0m0s variable:0s]"; fmt.Sprint(got) != want {
		t.Errorf("recorded jobs = %v, want %s", got, want)
	}
}

func TestFailedHistoryWriteDoesNotFailTheJob(t *testing.T) {
	t.Parallel()
	prefix := fmt.Sprintf("t%d:", storeCount.Add(1))
	do(t, shared, "HSET "+prefix+"~redlatch/runs/x.0 another program")
	p := start(t, shared.URL()+"?prefix="+prefix, "run", "--history", "x", "true").want(0)
	wantContains(t, p.err.String(), "cannot record the run")
}
