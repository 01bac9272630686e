//go:build unix

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// flock accepts the store flags that its help lists.
func TestFlockAcceptsStoreFlags(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	wantContains(t, start(t, store, "flock", "--help").want(0).out.String(), "--key-template KEY")
	start(t, store, "flock", "--key-template", "app:{name}:lock", "job", binary, "flock", "-n", "job", "true").want(1)
	wantContains(t, start(t, store, "flock", "-w", "soon", "job", "true").want(codeUsage).err.String(), "redlatch flock --help")
}

// systemd names the recipient of its sockets in LISTEN_PID and of its watchdog in WATCHDOG_PID. Any
// other process ignores them.
func TestSocketActivation(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"run", "run --no-guard", "flock -F"} {
		script := `export LISTEN_PID=$$ WATCHDOG_PID=$$ LISTEN_FDS=1 LISTEN_PIDFDID=4711; exec "$0" ` + verb + ` --store "$1" x -- "$2" -c "$3" 'an argument'`
		if strings.HasPrefix(verb, "flock") {
			script = strings.Replace(script, " -- ", " ", 1)
		}
		p := exec.Command("sh", "-c", script, binary, "file:"+t.TempDir(), "sh", `echo "$((LISTEN_PID - $$)) $((WATCHDOG_PID - $$)) $LISTEN_FDS $LISTEN_PIDFDID. $0"; exit 5`)
		p.Env = environ()
		out, _ := p.CombinedOutput() // the exit code is checked below
		if got := string(out); got != "0 0 1 . an argument\n" || p.ProcessState.ExitCode() != 5 {
			t.Errorf("%s: the command printed %q, exit code %d", verb, got, p.ProcessState.ExitCode())
		}
	}
}

func TestFlock(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		file := filepath.Join(t.TempDir(), "job")
		p := start(t, store, "flock", file, "echo", "-n", "hi").want(0)
		if p.out.String() != "hi" || p.err.String() != "" {
			t.Errorf("stdout %q, stderr %q", p.out.String(), p.err.String())
		}
		if _, err := os.Stat(file); err == nil {
			t.Error("the file was created")
		}
		start(t, store, "flock", "-x", file, "-c", "exit 7").want(7)
		wantContains(t, start(t, store, "flock", file, "-c", "echo $REDLATCH_LOCK").want(0).out.String(), "flock/"+strings.TrimPrefix(file, "/"))
		start(t, store, "flock", "-n", file, "/nowhere").want(127)

		holder := start(t, store, "flock", file, "sh", "-c", "echo started; exec sleep 100")
		holder.waitFor(&holder.out, "started")
		cases := []struct {
			code int
			args []string
			proc *proc
		}{
			{code: 1, args: []string{"-n"}},
			{code: 1, args: []string{"-xn"}},
			{code: 1, args: []string{"--nb", "-F", "-o"}},
			{code: 1, args: []string{"--nonblocking", "--excl"}},
			{code: 1, args: []string{"--nonb", "--fcntl"}},
			{code: 1, args: []string{"-w", shortWait}},
			{code: 1, args: []string{"-w" + shortWait}},
			{code: 1, args: []string{"--timeout=" + shortWait}},
			{code: 9, args: []string{"-nE9"}},
			{code: 0, args: []string{"-n", "--conflict-exit-code", "0"}},
		}
		for i, c := range cases {
			cases[i].proc = start(t, store, append(append([]string{"flock"}, c.args...), file, "echo", "ran")...)
		}
		for _, c := range cases {
			if p := c.proc.want(c.code); p.out.String()+p.err.String() != "" {
				t.Errorf("%q: stdout %q, stderr %q", c.args, p.out.String(), p.err.String())
			}
		}
		wantContains(t, start(t, store, "flock", "-n", "--verbose", file, "true").want(1).err.String(), "is held by")
		link := filepath.Join(t.TempDir(), "link")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(file, link); err != nil {
			t.Fatal(err)
		}
		start(t, store, "flock", "-n", link, "true").want(1)
		waiter := start(t, store, "flock", file, "echo", "next")
		_ = holder.cmd.Process.Signal(os.Interrupt)
		holder.want(130)
		wantContains(t, waiter.want(0).out.String(), "next")
	})
}

// On most systems /var/lock is a symlink to /run/lock, and the lock file may not exist yet.
func TestFlockResolvesSymlinksToMissingFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "run"), 0o755), os.Symlink("run", filepath.Join(dir, "var"))); err != nil {
		t.Fatal(err)
	}
	store := "file:" + t.TempDir()
	holder := start(t, store, "flock", filepath.Join(dir, "var", "job"), "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")
	start(t, store, "flock", "-n", filepath.Join(dir, "run", "job"), "true").want(1)
	if err := os.WriteFile(filepath.Join(dir, "run", "job"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, store, "flock", "-n", filepath.Join(dir, "var", "job"), "true").want(1)
}

func TestFlockShared(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	reader := start(t, store, "flock", "-s", "job", "sh", "-c", "echo started; exec sleep 100")
	reader.waitFor(&reader.out, "started")
	start(t, store, "flock", "-sn", "job", "true").want(0)
	start(t, store, "flock", "-n", "job", "true").want(1)
	wantContains(t, start(t, redisURL(t, "plain=true"), "flock", "-s", "job", "true").want(codeUsage).err.String(), "does not support shared locks")
}

func TestFlockAcceptsALongPath(t *testing.T) {
	t.Parallel()
	startEnv(t, environ(), "flock", "--store=file:"+t.TempDir(), "/"+strings.Repeat("long/", 100), "true").want(0)
}

func TestFlockRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args    []string
		message string
	}{
		{nil, "the file is missing"},
		{[]string{"f"}, "the command is missing"},
		{[]string{"-n"}, "the file is missing"},
		{[]string{"9"}, "file descriptor locks are not supported"},
		{[]string{"-u", "9"}, "file descriptor locks are not supported"},
		{[]string{"-w"}, "the value of -w is missing"},
		{[]string{"--wait"}, "the value of --wait is missing"},
		{[]string{"-w", "soon", "f", "true"}, "invalid duration"},
		{[]string{"-E", "600", "f", "true"}, "from 0 to 255"},
		{[]string{"-Z", "f", "true"}, "no option -Z"},
		{[]string{"--nonblok", "f", "true"}, "did you mean --nonblock?"},
		{[]string{"--shared=1", "f", "true"}, "takes no value"},
		{[]string{"--no", "f", "true"}, "no option --no"},
		{[]string{"f\r", "true"}, "contains a control character"},
		{[]string{"f", "-c", "a", "b"}, "one argument"},
	} {
		wantContains(t, start(t, "mem:", append([]string{"flock"}, c.args...)...).want(codeUsage).err.String(), c.message)
	}
	wantContains(t, start(t, "", "flock", "-V").want(0).out.String(), "redlatch ", "go1.")
}
