//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// waitForHistory waits until the store has the history of exactly one job, and ready accepts it.
func waitForHistory(t *testing.T, store, what string, ready func(view.Job) bool) (job view.Job) {
	t.Helper()
	servertest.Eventually(t, waitTimeout, what, func() bool {
		jobs := jobsOf(t, store)
		if len(jobs) != 1 {
			return false
		}
		job = jobs[0]
		return ready(job)
	})
	return job
}

// shellWaitUntil returns a shell loop that waits for a condition. The loop also ends with the test
// binary, which runs no cleanup functions after a timeout.
func shellWaitUntil(condition string) string {
	return fmt.Sprintf("until %s || ! kill -0 %d 2>/dev/null; do sleep 0.05; done", condition, os.Getpid())
}

func isRunning(job view.Job) bool { return job.Runs[0].Outcome == "running" }

func TestCrashLoopNeedsAttention(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	// Both lines use one stream, because the order of two pipes is not defined.
	const crash = `echo starting >&2; echo "$0: no such table" >&2; exit 3`
	var candidates []*proc
	for _, who := range []string{"a", "b"} {
		p := start(t, store, "elect", "--ttl", longTTL, "--id", who, "--keep-output", "scheduler", "--", "sh", "-c", crash, who)
		candidates = append(candidates, p)
	}
	for _, p := range candidates {
		servertest.Eventually(t, waitTimeout, "a second crash", func() bool { return strings.Count(p.err.String(), "exited with code 3") >= 2 })
	}
	serve := startExporter(t, store)
	serve.waitForText("metrics", `redlatch_job_failed{name="scheduler"} 1`)
	serve.waitForText("", "no such table")
	for _, p := range candidates {
		p.signal(syscall.SIGTERM)
		p.code()
	}
	wantContains(t, start(t, store, "history", "--failed", "-q").want(1).out.String(), "scheduler", "Exit code 3: ", "no such table")

	// A new term does not clear the alert by starting, or by resigning soon afterward.
	p := start(t, store, "elect", "--ttl", longTTL, "--history", "scheduler", "--", "sleep", "1000")
	waitForHistory(t, store, "a running term", isRunning)
	start(t, store, "history", "--failed", "-q").want(1)
	p.signal(syscall.SIGTERM)
	p.code()
	start(t, store, "history", "--failed", "-q").want(1)
}

func TestHealthyTermClearsTheAlert(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	env := configured(t, "[locks.scheduler]\nhistory = true\n", urlVariable+"="+store)
	startEnv(t, env, "elect", "--once", "scheduler", "--", "false").want(1)
	start(t, store, "history", "--failed", "-q").want(1)
	startEnv(t, env, "elect", "--ttl", "6s", "scheduler", "--", "sleep", "1000")
	waitForHistory(t, store, "a healthy term", func(job view.Job) bool { return isRunning(job) && !job.Failed })
}

func TestResignationIsNotAFailure(t *testing.T) {
	t.Parallel()
	bySignal := func(_ *testing.T, _ string, leader *proc) { leader.signal(syscall.SIGTERM) }
	byCommand := func(t *testing.T, store string, _ *proc) { start(t, store, "resign", "x").want(0) }
	for name, c := range map[string]struct {
		args   []string
		resign func(t *testing.T, store string, leader *proc)
	}{
		"signal":                 {[]string{"-c", "exec sleep 1000"}, bySignal},
		"signal without command": {nil, bySignal},
		"signal during hook":     {[]string{"--on-elected", "exec sleep 1000"}, bySignal},
		"resign":                 {[]string{"-c", "exec sleep 1000"}, byCommand},
		"resign without command": {nil, byCommand},
		"resign during hook":     {[]string{"--on-elected", "exec sleep 1000"}, byCommand},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachNotifier(t, func(t *testing.T, store string) {
				p := start(t, store, slices.Concat([]string{"elect", "--once", "--history"}, c.args, []string{"x"})...)
				waitForHistory(t, store, "a running term", isRunning)
				c.resign(t, store, p)
				p.code()
				wantContains(t, start(t, store, "history", "x").want(0).out.String(), "x: ok", "resigned")
				start(t, store, "history", "--failed", "-q").want(0).wantSilent()
			})
		})
	}
}

func TestTermOutcomes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		args    []string
		outcome string
	}{
		"work complete":      {[]string{"x", "true"}, "ok"},
		"command terminated": {[]string{"-c", "kill -TERM $$", "x"}, "ok"},
		"command killed":     {[]string{"-c", "kill -KILL $$", "x"}, "failed"},
		"failed hook":        {[]string{"--on-elected", "exit 4", "x", "true"}, "failed"},
		"missing command":    {[]string{"x", "/no/such/command"}, "not_started"},
		"broken lock":        {[]string{"-c", binary + " break --yes --reason test x; exec sleep 1000", "x"}, "lost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := redisURL(t)
			start(t, store, append([]string{"elect", "--once", "--history"}, c.args...)...).code()
			job := waitForHistory(t, store, "the term", func(view.Job) bool { return true })
			if job.Runs[0].Outcome != c.outcome || job.Failed != (c.outcome != "ok") {
				t.Errorf("run = %+v, failed = %v; want the outcome %s", job.Runs[0], job.Failed, c.outcome)
			}
		})
	}
}

// The hook may give up an address that the next leader takes, so it must not wait for the store.
func TestOnLostHookDoesNotWaitForTheHistory(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	wire := relay.Start(t, server.Addr())
	proceed := filepath.Join(t.TempDir(), "proceed")
	p := start(t, "redis://"+wire.Addr(), "elect", "--once", "--history", "--on-lost", "echo dropped",
		"-c", shellWaitUntil("test -e "+proceed)+"; exit 1", "x")
	waitForHistory(t, server.URL(), "a running term", isRunning)
	wire.Blackhole(true)
	replaceFile(t, proceed, "")
	p.waitFor(&p.out, "dropped")
	wire.Blackhole(false)
	wire.Cut()
	p.want(1)
	if run := lastRun(t, server.URL(), "x"); run.Outcome != "failed" {
		t.Errorf("run = %+v, want the result that was written after the hook", run)
	}
}
