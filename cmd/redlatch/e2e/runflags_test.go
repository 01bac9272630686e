//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestNullStdin(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for _, guard := range []string{"--no-guard=false", "--no-guard"} {
		p := withInput(t, store, "typed", "run", guard, "--stdin", "null", "x", "--", "cat").want(0)
		if p.out.String() != "" {
			t.Errorf("%s: the command has read %q", guard, p.out.String())
		}
		if p := withInput(t, store, "typed", "run", guard, "x", "--", "cat").want(0); p.out.String() != "typed" {
			t.Errorf("%s: without --stdin the command has read %q", guard, p.out.String())
		}
	}
	wantContains(t, start(t, store, "run", "--stdin", "file", "x", "--", "cat").want(codeUsage).err.String(), "neither inherit nor null")
}

func TestChronicPrintsOnFailure(t *testing.T) {
	t.Parallel()
	store, scratch := "file:"+t.TempDir(), t.TempDir()
	env := environ(urlVariable+"="+store, "TMPDIR="+scratch)
	for _, guard := range []string{"--no-guard=false", "--no-guard"} {
		p := startEnv(t, env, "run", guard, "--chronic", "-c", "echo said; echo told >&2", "x").want(0)
		if p.out.String() != "" || p.err.String() != "" {
			t.Errorf("%s: output after success = %q, %q", guard, p.out.String(), p.err.String())
		}
		p = startEnv(t, env, "run", guard, "--chronic", "-c", "echo said; echo told >&2; exit 3", "x").want(3)
		if p.out.String() != "said\n" || p.err.String() != "told\nredlatch: x: sh exited with code 3\n" {
			t.Errorf("%s: output after failure = %q, %q", guard, p.out.String(), p.err.String())
		}
		// Cron sends mail only if there is output.
		p = startEnv(t, env, "run", guard, "-q", "--chronic", "x", "--", "sh", "-c", "kill -KILL $$").want(137)
		if p.err.String() != "redlatch: x: sh was terminated by SIGKILL\n" {
			t.Errorf("%s: output after kill = %q", guard, p.err.String())
		}
	}
	said := filepath.Join(t.TempDir(), "said")
	p := startEnv(t, env, "run", "--chronic", "-c", "echo said; touch "+said+"; exec sleep 100", "x")
	servertest.Eventually(t, waitTimeout, "the command to write its output", func() bool { _, err := os.Stat(said); return err == nil })
	p.signal(syscall.SIGTERM)
	wantContains(t, p.want(128+int(syscall.SIGTERM)).out.String(), "said\n")
	if left, err := os.ReadDir(scratch); err != nil || len(left) > 0 {
		t.Errorf("it leaves %v behind (%v)", left, err)
	}
}

func TestLostExitCode(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p := start(t, store, "run", "--ttl", longTTL, "--lost-exit-code", "7", "x", "--", "sh", "-c", "echo started; exec sleep 100")
	p.waitFor(&p.out, "started")
	breakHeld(t, store, 1)
	p.want(7)
	start(t, store, "run", "--lost-exit-code", "256", "x", "--", "true").want(codeUsage)
}

func TestATTLThatIsTooShortForTheGrace(t *testing.T) {
	for ttl, advice := range map[string]string{
		"2":       "raise --ttl to 18s or more",
		"3":       "raise --ttl to 18s or more, or lower --grace to 0s",
		"3.001":   "raise --ttl to 18s or more, or lower --grace to 0s",
		"6s":      "raise --ttl to 18s or more, or lower --grace to 1s or less",
		"5s":      "raise --ttl to 18s or more, or lower --grace to 666ms or less",
		"17999ms": "raise --ttl to 18s or more, or lower --grace to 4.999s or less",
	} {
		err := start(t, "mem:", "run", "--ttl", ttl, "--grace", "5s", "x", "--", "true").want(codeUsage).err.String()
		if !strings.HasSuffix(err, advice+"\n") {
			t.Errorf("--ttl %s: output = %q, want %q at the end", ttl, err, advice)
		}
	}
}

func TestTTLTooShortForGraceIsRejected(t *testing.T) {
	t.Parallel()
	wantContains(t, start(t, "mem:", "run", "--ttl", "2s", "x", "true").want(codeUsage).err.String(), "use at least 3s")
	env := configured(t, "[defaults]\ngrace = \"5s\"", urlVariable+"=mem:")
	wantContains(t, startEnv(t, env, "run", "--ttl", "10s", "x", "true").want(codeUsage).err.String(), "--grace 5s")
}

func TestSignalMap(t *testing.T) {
	t.Parallel()
	p := start(t, "file:"+t.TempDir(), "run", "--signal-map", "TERM=usr1", "--signal-map", "sigusr2=HUP", "x", "--",
		"sh", "-c", `trap 'echo one' USR1; trap 'echo hup; exit 5' HUP; echo started; while :; do sleep 0.05; done`)
	p.waitFor(&p.out, "started")
	p.signal(syscall.SIGTERM)
	p.waitFor(&p.out, "one")
	p.signal(syscall.SIGUSR2)
	p.want(5)
	for _, wrong := range []string{"TERM", "TERM=NOSUCH", "NOSUCH=TERM", "KILL=TERM", "TERM=STOP", "="} {
		wantContains(t, start(t, "mem:", "run", "--signal-map", wrong, "x", "--", "true").want(codeUsage).err.String(), "--signal-map")
	}
}

func TestCallerShell(t *testing.T) {
	t.Parallel()
	mine := filepath.Join(t.TempDir(), "mysh")
	if err := os.WriteFile(mine, []byte("#!/bin/sh\necho mine \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	store := "file:" + t.TempDir()
	env := environ(urlVariable+"="+store, "SHELL="+mine)
	if out := startEnv(t, env, "run", "--shell", "-c", "a b", "x").want(0).out.String(); out != "mine -c a b\n" {
		t.Errorf("--shell printed %q", out)
	}
	if out := startEnv(t, env, "run", "-c", "echo $0", "x").want(0).out.String(); strings.Contains(out, "mine") {
		t.Errorf("without --shell: output = %q", out)
	}
	wantContains(t, start(t, store, "run", "--shell", "x", "--", "true").want(codeUsage).err.String(), "--shell")
}

func TestShowCommand(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		long := strings.Repeat("\u00e4", 2000) // two bytes each
		for _, c := range []struct {
			flag, shown, hidden string
			args                []string
		}{
			{"--show-command", "'echo started; exec sleep 100' 'the secret'", "", []string{"the secret"}},
			{"--show-command=false", "sh", "secret", []string{"the secret"}},
			{"--show-command", "...", "", []string{long}},
		} {
			p := start(t, store, append([]string{"run", c.flag, "x", "--", "sh", "-c", "echo started; exec sleep 100"}, c.args...)...)
			p.waitFor(&p.out, "started")
			h := document(t, start(t, store, "who", "--json", "x").want(0).out.String())["holders"].([]any)[0].(map[string]any)
			command := h["command"].(string)
			if !strings.Contains(command, c.shown) || c.hidden != "" && strings.Contains(command, c.hidden) {
				t.Errorf("%s: the command is shown as %q", c.flag, command)
			}
			p.signal(syscall.SIGTERM)
			p.want(128 + int(syscall.SIGTERM))
		}
	})
}

func TestProgressFlag(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	acquired(t, store, "--ttl", "1h", "x")
	p := start(t, store, "run", "--progress", "1s", "-w", "forever", "x", "--", "true")
	servertest.Eventually(t, waitTimeout, "another progress message", func() bool { return strings.Count(p.err.String(), "waiting for x") > 1 })
	p = start(t, store, "run", "--progress", "never", "-w", shortWait, "x", "--", "true").want(codeHeld)
	if strings.Contains(p.err.String(), "waiting for x") {
		t.Errorf("with --progress never: output = %q", p.err.String())
	}
	for _, wrong := range []string{"0.1", "often", "-1s"} {
		wantContains(t, start(t, store, "run", "--progress", wrong, "x", "--", "true").want(codeUsage).err.String(), "--progress")
	}
}

// A nested run reenters the lock. One that only claims to be nested does not.
func TestReentrant(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		inner := binary + " run --reentrant x -- sh -c 'echo inside $REDLATCH_FENCE'"
		p := start(t, store, "run", "x", "--", "sh", "-c", "echo outside $REDLATCH_FENCE; "+inner+"; "+inner+"; "+binary+" is-held x").want(0)
		words := strings.Fields(p.out.String())
		if len(words) != 6 || words[0] != "outside" || words[2] != "inside" || words[4] != "inside" || words[1] != words[3] || words[1] != words[5] {
			t.Errorf("the runs print %q (%q)", p.out.String(), p.err.String())
		}
		start(t, store, "is-held", "x").want(codeFree)

		// Without the flag, it fails with a hint.
		p = start(t, store, "run", "x", "--", binary, "run", "x", "--", "true").want(codeHeld)
		wantContains(t, p.err.String(), "use --reentrant to run inside it")
		p = start(t, store, "run", "x", "--", binary, "run", "-w", shortWait, "x", "--", "true").want(codeHeld)
		wantContains(t, p.err.String(), "waiting may deadlock")

		// After the outer lock is released, the run acquires or conflicts as usual.
		old := environ(urlVariable+"="+store, "REDLATCH_LOCK=x", "REDLATCH_LEASE="+acquired(t, store, "--ttl", "1h", "x"))
		startEnv(t, old, "run", "--reentrant", "x", "--", "true").want(0)
		startEnv(t, old, "release", "x").want(0)
		startEnv(t, old, "run", "--reentrant", "x", "--", binary, "is-held", "x").want(0)
		start(t, store, "is-held", "x").want(codeFree)
		held := acquired(t, store, "--ttl", "1h", "x")
		startEnv(t, old, "run", "--reentrant", "x", "--", "true").want(codeHeld)
		startEnv(t, environ(urlVariable+"="+store, "REDLATCH_LOCK=x", "REDLATCH_LEASE=nonsense"), "run", "--reentrant", "x", "--", "true").want(codeHeld)
		start(t, store, "release", "x", held).want(0)
	})
}

func TestTwoStoresAreNotAQuorum(t *testing.T) {
	t.Parallel()
	for store, message := range map[string]string{"mem:": "URL 2 of 2: each URL in a list", "redis://127.0.0.1:2": "a quorum of 2 tolerates no failure", "": "--store: one of the URLs is empty"} {
		p := startEnv(t, environ(), "--store", "redis://user:pa55word@127.0.0.1:1", "who", "--store", store, "x").want(codeUsage)
		wantContains(t, p.err.String(), message)
		if strings.Contains(p.err.String(), "pa55word") {
			t.Errorf("message contains the password: %q", p.err.String())
		}
	}
}
