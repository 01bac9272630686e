package e2e

import (
	"cmp"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func keptOutput(t *testing.T, store string) string {
	t.Helper()
	return *cmp.Or(lastRun(t, store, "x").Output, new(""))
}

// inShell starts a script in which "$@" runs a command with --keep-output.
func inShell(t *testing.T, store, script string) *proc {
	t.Helper()
	p := &proc{t: t, cmd: exec.Command("sh", "-c", script, "sh", binary, "run", "--keep-output", "--ttl", longTTL, "x"), ended: make(chan struct{})}
	p.cmd.Env, p.cmd.Dir = environ(urlVariable+"="+store), t.TempDir()
	p.run()
	return p
}

func TestKeepOutputStoresTheEndOfAFailure(t *testing.T) {
	t.Parallel()
	all, err := exec.Command("seq", "50000").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"--chronic", "--chronic=false"} {
		store := "file:" + t.TempDir()
		start(t, store, "run", "--keep-output", flag, "x", "echo", "secret").want(0)
		if got := keptOutput(t, store); got != "" {
			t.Errorf("%s: a success kept %q", flag, got)
		}
		if p := start(t, store, "run", "--keep-output", flag, "x", "sh", "-c", "seq 50000; exit 3").want(3); p.out.String() != string(all) {
			t.Errorf("%s: stdout has %d bytes, want %d", flag, len(p.out.String()), len(all))
		}
		if got := keptOutput(t, store); len(got) < 1500 || len(got) > 2048 || !strings.HasSuffix(got, "\n49999\n50000") && !strings.HasSuffix(got, "\n49999\n50000\n") {
			t.Errorf("%s: kept %q", flag, got)
		}
	}
}

func TestKeepOutputDoesNotChangeTheStreams(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	const alternate = `"$@" sh -c 'for i in $(seq 200); do echo o; echo e >&2; done; exit 1'`
	if p := inShell(t, store, alternate).want(1); p.out.String() != strings.Repeat("o\n", 200) || p.err.String() != strings.Repeat("e\n", 200) {
		t.Errorf("separate streams: stdout %q, stderr %q", p.out.String(), p.err.String())
	}
	if out := inShell(t, store, alternate+" 2>&1").want(1).out.String(); out != strings.Repeat("o\ne\n", 200) {
		t.Errorf("one stream: %q", out)
	}
	wantContains(t, keptOutput(t, store), "o\ne\no\ne")

	inShell(t, store, `"$@" yes | head -1`).want(0)
	if got := *cmp.Or(lastRun(t, store, "x").Reason, new("")); got != "terminated by SIGPIPE" {
		t.Errorf("with a closed pipe: reason %q", got)
	}

	_, printed, _ := atTerminal(t, store, `"$REDLATCH" run --keep-output x sh -c 'test -t 1 && test -t 2'; echo "code $?."`)
	(&proc{t: t}).waitFor(printed, "code 0.")
}

func TestKeepOutputDoesNotHideAFullDisk(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	wantContains(t, inShell(t, store, `"$@" echo backup >/dev/full`).want(codeInternal).err.String(), "no space left")
	if run := lastRun(t, store, "x"); run.Outcome != "failed" {
		t.Errorf("the run was recorded as %s", run.Outcome)
	}
}

func TestKeepOutputLetsProcessesWriteAfterRedlatchExits(t *testing.T) {
	t.Parallel()
	t.Run("daemon", func(t *testing.T) {
		t.Parallel()
		p := inShell(t, "file:"+t.TempDir(), `mkfifo ready go
			"$@" sh -c 'setsid sh -c "echo >ready; read x <go; echo daemon" & read x <ready; echo command'
			echo exited; echo >go`)
		p.want(0).waitFor(&p.out, "command\nexited\ndaemon\n")
	})
	t.Run("killed", func(t *testing.T) {
		t.Parallel()
		p := inShell(t, "file:"+t.TempDir(), `exec "$@" --grace 1m -- sh -c 'trap "echo cleanup; exit" TERM; echo started; while :; do sleep 0.1; done'`)
		p.waitFor(&p.out, "started").signal(syscall.SIGKILL)
		p.waitFor(&p.out, "cleanup")
	})
}
