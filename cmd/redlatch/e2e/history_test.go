//go:build unix

package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/schedule"
	"github.com/redlatch/redlatch/stores"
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
	wantContains(t, start(t, store, "history", "--late", "a/overdue").want(1).err.String(), "no recorded runs", "--namespace")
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

// recordRuns adds runs to a job's history without running it.
func recordRuns(t *testing.T, url, job string, e jobstate.Expectation, runs ...jobstate.Run) {
	t.Helper()
	store, err := stores.Open(t.Context(), url, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for _, run := range runs {
		if err := jobstate.New(store, "").Record(t.Context(), job, e, run); err != nil {
			t.Fatal(err)
		}
	}
}

func TestHistoryCheckOfNoJobFails(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for _, flag := range []string{"--late", "--failed"} {
		wantContains(t, start(t, store, "history", flag, "-q").want(1).err.String(), "no recorded runs")
	}
	recordRuns(t, store, "a/x", jobstate.Expectation{}, jobstate.Run{Outcome: jobstate.Succeeded})
	for _, line := range []string{"--late", "--late a/", "--late a/x", "--late --failed", "--late --json"} {
		wantContains(t, start(t, store, strings.Fields("history -q "+line)...).want(1).err.String(), "--expect")
	}
	start(t, store, "history", "--failed", "-q").want(0).wantSilent()
}

func TestHistoryExplainsFailure(t *testing.T) {
	t.Parallel()
	store, hourly, began := "file:"+t.TempDir(), jobstate.Expectation{Every: time.Hour}, time.Now().Add(-time.Minute)
	recordRuns(t, store, "fine", hourly, jobstate.Run{Outcome: jobstate.Succeeded})
	recordRuns(t, store, "overdue", hourly, jobstate.Run{Start: began.Add(-time.Hour), Outcome: jobstate.Succeeded})
	// The failed run starts first and ends last.
	recordRuns(t, store, "broken", hourly,
		jobstate.Run{Fence: 2, Start: began.Add(time.Second), Outcome: jobstate.Succeeded},
		jobstate.Run{Fence: 1, Start: began, Duration: 2 * time.Second, Outcome: jobstate.Failed, Reason: "disk full", Output: "first\nlast " + evil})
	for flags, want := range map[string]string{"--failed": "broken", "--late": "overdue", "--failed --late": "broken overdue"} {
		var got []string
		for line := range strings.Lines(start(t, store, strings.Fields("history -q "+flags)...).want(1).out.String()) {
			got = append(got, strings.Fields(line)[0])
		}
		if strings.Join(got, " ") != "JOB "+want {
			t.Errorf("history %s lists %q, want %s", flags, got, want)
		}
	}
	page := start(t, store, "history", "--limit", "1", "broken").want(0).out.String()
	wantContains(t, page, "broken: failed", "last failure", "disk full", "| first\n", "| last ")
	if strings.ContainsAny(page, "\x1b\x07\u202e") {
		t.Errorf("the output is not escaped: %q", page)
	}
	wantContains(t, start(t, store, "history", "--json", "broken").want(0).out.String(), `"reason":"disk full"`, `"output":"first\nlast `)
	start(t, store, "pause", "broken", "--for", "1h").want(0)
	start(t, store, "history", "--failed", "-q").want(0).wantSilent()
}

func TestHistoryFollowsSchedule(t *testing.T) {
	t.Parallel()
	store, weekdays := "file:"+t.TempDir(), jobstate.Expectation{At: schedule.MustParse("0 2 * * 1-5", "Asia/Shanghai")}
	friday := time.Date(2021, time.January, 7, 18, 5, 0, 0, time.UTC)
	recordRuns(t, store, "x", weekdays, jobstate.Run{Start: friday, Outcome: jobstate.Succeeded})
	wantContains(t, start(t, store, "history", "--late", "x").want(1).out.String(),
		"x: late", `within 1h of "0 2 * * 1-5" in Asia/Shanghai; due by 2021-01-10 19:00:00 UTC`)
	if job := jobsOf(t, store)[0]; job.ExpectMS != nil || !job.Late {
		t.Errorf("job = %+v", job)
	}
}

func TestForgetPrefixIsAudited(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for _, job := range []string{"orders", "orders/1", "orders/" + strings.Repeat("x", 190), "other/" + strings.Repeat("x", 190), "old"} {
		recordRuns(t, store, job, jobstate.Expectation{}, jobstate.Run{Outcome: jobstate.Succeeded})
	}
	start(t, store, "history", "--forget", "old").want(0)
	wantContains(t, start(t, store, "audit", "old").want(0).out.String(), "forget")
	start(t, store, "history", "--forget").want(codeUsage)
	wantContains(t, start(t, store, "history", "--forget", "orders/").want(0).err.String(), "2 jobs")
	if jobs := jobsOf(t, store); len(jobs) != 2 || jobs[0].Name != "orders" {
		t.Errorf("remaining jobs = %+v", jobs)
	}
}

func TestHistoryShowsOutputAsPlainText(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "run", "--keep-output", "job", "sh", "-c", `printf ' 10%%\r100%%\n\033[31mdisk full\033[0m\n'; exit 3`).want(3)
	wantContains(t, start(t, store, "history", "job").want(0).out.String(), "| 100%\n    | disk full\n")
}

func TestForgottenJobIsExportedAsRetired(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for _, name := range []string{"old/a", "old/again"} {
		start(t, store, "run", "--expect", "1h", name, "true").want(0)
	}
	start(t, store, "history", "--forget", "old/").want(0)
	start(t, store, "run", "--expect", "1h", "old/again", "true").want(0)
	page := startExporter(t, store).waitForText("metrics", "redlatch_store_up 1")
	if got := regexp.MustCompile(`(?m)^redlatch_job_retired.*`).FindAllString(page, -1); len(got) != 1 || got[0] != `redlatch_job_retired{name="old/a"} 1` {
		t.Errorf("retired jobs: %q, want old/a", got)
	}
}
