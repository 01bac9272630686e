package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A Kubernetes emptyDir has mode 0777 and no sticky bit.
func TestFileStoreInWorldWritableVolume(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	if err := os.Chmod(volume, 0o777); err != nil {
		t.Fatal(err)
	}
	const parameter = "?others_may_write=true"
	for _, store := range []string{"file:" + volume, "file:" + filepath.Join(volume, "locks")} {
		wantContains(t, start(t, store, "run", "x", "true").want(codeUnavailable).err.String(), parameter)
		start(t, "", "--store", store+parameter, "run", "x", binary, "is-held", "x").want(0)
		wantContains(t, start(t, store+parameter, "doctor").want(0).out.String(), "others_may_write")
	}
}

// unshare returns a command that runs in new namespaces. Other users than root need a user namespace.
func unshare(args ...string) *exec.Cmd {
	if os.Geteuid() != 0 {
		args = append([]string{"-r"}, args...)
	}
	return exec.Command("unshare", args...)
}

// withoutProc starts a script in a mount namespace where /proc is empty. $0 is redlatch.
func withoutProc(t *testing.T, script string, args ...string) *proc {
	t.Helper()
	args = append([]string{"-m", "sh", "-ec", "mount -t tmpfs none /proc; " + script, binary}, args...)
	p := &proc{t: t, cmd: unshare(args...), ended: make(chan struct{})}
	p.cmd.Env = environ(urlVariable + "=file:" + t.TempDir() + "?others_may_write=true") // in a user namespace, / has an unknown owner
	p.run()
	return p
}

func TestRunWithoutProc(t *testing.T) {
	t.Parallel()
	const limit = "cannot be stopped"
	p := withoutProc(t, `PATH=${0%/*}:$PATH; exec redlatch run x sh -c 'exit 3'`).want(3)
	wantContains(t, p.err.String(), "/proc", limit)
	if p := withoutProc(t, `cd "${0%/*}"; exec ./redlatch run -q x true`).want(0); strings.Contains(p.err.String(), limit) {
		t.Errorf("-q printed %q", p.err.String())
	}
	p = withoutProc(t, `exec "$0" run -q --max-runtime 0.1 x sleep 1000`).want(codeMaxRuntime)
	wantContains(t, p.err.String(), limit)
	withoutProc(t, `"$0" acquire --for-pid $$ x`).want(0)

	// The guard still stops the process group.
	p = withoutProc(t, `exec "$0" run -q x sh -c "$1"`, `(trap 'echo stopped; exit' TERM; echo started; while :; do sleep 0.05; done) & wait`)
	p.waitFor(&p.out, "started").signal(os.Kill)
	p.waitFor(&p.out, "stopped")
}

// An emulator starts a program with its path in argv[0]. Here a script does so for the guard.
func TestGuardStartsWithReplacedArgv0(t *testing.T) {
	t.Parallel()
	withoutProc(t, `mkdir /proc/self; printf '#!/bin/sh\nexec "%s" "$@"\n' "$0" >/proc/self/exe; chmod +x /proc/self/exe
		exec "$0" run x sh -c 'exit 3'`).want(3)
}
