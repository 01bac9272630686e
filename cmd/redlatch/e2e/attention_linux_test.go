package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestStoppedBackgroundWorkNeedsAttention(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	const cause = "It left background processes"
	start(t, store, "once", "--history", "--wait-background=false", "--slot", "monday", "--keep", "30d", "-c", "sleep 1000 &", "backup").want(0)
	wantContains(t, start(t, store, "history", "--failed", "-q").want(1).out.String(), "backup", cause)
	serve := startExporter(t, store)
	serve.waitForText("metrics", `redlatch_job_failed{name="backup"} 1`)
	wantContains(t, serve.waitForText("", cause), "1 job needs attention")
	if page := serve.waitForText("job?name=backup", cause); strings.Contains(page, "badge good") {
		t.Errorf("the page shows the run as healthy:\n%s", page)
	}

	if out := start(t, store, "once", "--history", "--slot", "monday", "--keep", "30d", "-c", "echo again", "backup").want(0).out.String(); out != "" {
		t.Errorf("the job ran again in its period and printed %q", out)
	}
	start(t, store, "history", "--failed", "-q").want(1)
	start(t, store, "once", "--history", "--slot", "tuesday", "--keep", "30d", "backup", "true").want(0)
	start(t, store, "history", "--failed", "-q").want(0).wantSilent()
}

// timeout(1) moves to a process group of its own, but stays in the session.
func TestWaitBackgroundAwaitsOtherProcessGroups(t *testing.T) {
	t.Parallel()
	// upload starts a job whose upload ends when the file done exists.
	upload := func(t *testing.T, store, guard string) (p *proc, done string) {
		dir := t.TempDir()
		script := `cd "$0"; timeout 1h sh -c 'echo $$ >pid; ` + shellWaitUntil("test -e done || test ! -e pid") + `; echo uploaded' & ` +
			shellWaitUntil("test -s pid")
		p = start(t, store, "run", guard, "--ttl", longTTL, "x", "sh", "-c", script, dir)
		done = filepath.Join(dir, "done")
		t.Cleanup(func() { replaceFile(t, done, "") })
		return p.waitFor(&p.err, "waiting for its background processes"), done
	}
	for _, guard := range []string{"--no-guard=false", "--no-guard"} {
		t.Run(guard, func(t *testing.T) {
			t.Parallel()
			store := "file:" + t.TempDir()
			p, done := upload(t, store, guard)
			start(t, store, "is-held", "x").want(0)
			replaceFile(t, done, "")
			wantContains(t, p.want(0).out.String(), "uploaded")

			p, done = upload(t, store, guard)
			p.signal(syscall.SIGTERM)
			p.want(0)
			pid := strings.TrimSpace(contentsOf(t, filepath.Join(filepath.Dir(done), "pid")))
			if stat, err := os.ReadFile("/proc/" + pid + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
				t.Errorf("the upload outlived the interrupted run: %s", stat)
			}
		})
	}
}

func TestWaitBackgroundIgnoresUnrelatedProcesses(t *testing.T) {
	t.Parallel()
	// Each process ends when the test's directory is removed.
	stay := `sh -c '` + shellWaitUntil(`test ! -d "$0"`) + `' "$DIR" >/dev/null 2>&1 &`
	for name, c := range map[string]struct{ before, command string }{
		"daemon":                        {"", "setsid " + stay},
		"child of redlatch":             {stay, "true"},
		"child of redlatch, in a group": {"timeout 1h " + stay, "true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			script := c.before + ` exec "$0" run -c "$1" x`
			p := &proc{t: t, cmd: exec.Command("sh", "-c", script, binary, c.command), ended: make(chan struct{})}
			p.cmd.Env = environ(urlVariable+"=mem:", "DIR="+t.TempDir())
			p.run()
			p.want(0)
		})
	}
}

// The process that stands by to copy the output ignores INT. It must not count as part of the command.
func TestKeptOutputDoesNotDelayResignation(t *testing.T) {
	t.Parallel()
	p := start(t, "mem:", "elect", "--keep-output", "--ttl", "1h", "--grace", "10m", "--on-elected", "true", "-c", "echo leading; exec sleep 1000", "x")
	p.waitFor(&p.out, "leading").signal(syscall.SIGINT)
	p.want(128 + int(syscall.SIGINT))
}

func TestScriptWithWindowsLineEndings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte("#!/bin/sh\r\necho ran\r\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{filepath.Join(dir, "job.sh"), "job.sh"} {
		p := startEnv(t, environ(urlVariable+"=mem:", "PATH="+dir), "run", "x", command).want(127)
		wantContains(t, p.err.String(), `interpreter "/bin/sh\r"`, "CRLF")
	}
}

func TestWaitingForLeaderSuggestsResign(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	leader := start(t, store, "elect", "the scheduler")
	leader.waitFor(&leader.err, "elected leader")
	advice := suggestion(store, "resign", "the scheduler")
	wantContains(t, start(t, store, "pause", "--all", "--for", "1h").want(0).err.String(), advice)
	wantContains(t, start(t, store, "help", "pause").want(0).out.String(), "redlatch resign")
	p := start(t, store, "wait", "--all")
	servertest.Eventually(t, waitTimeout, "the wait", func() bool { return strings.Contains(p.err.String(), "waiting for") })
	wantContains(t, p.err.String(), advice)
	start(t, store, "resign", "the scheduler").want(0)
	p.want(0)
}
