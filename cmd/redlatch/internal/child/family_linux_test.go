package child

import (
	"os"
	"syscall"
	"testing"
	"time"
)

// withAndWithoutGuard runs a test in both modes. It waits for the reaper to stop, which would
// otherwise collect the children of the next test.
func withAndWithoutGuard(t *testing.T, test func(t *testing.T, guard *Orders)) {
	for name, guard := range map[string]*Orders{"guard": {}, "no guard": nil} {
		t.Run(name, func(t *testing.T) { test(t, guard) })
		for reaperRuns() {
			time.Sleep(time.Millisecond)
		}
	}
}

func reaperRuns() bool {
	reaper.Lock()
	defer reaper.Unlock()

	return reaper.runs
}

// runScript runs a Bash script with TrackSession, and returns when the shell has exited.
func runScript(t *testing.T, guard *Orders, script string) *Child {
	t.Helper()
	c, err := Start(Command{
		Path: "/usr/bin/env", Args: []string{"env", "bash", "-c", script}, Env: os.Environ(),
		TrackSession: true, Guard: guard,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	<-c.Exited()
	if code, _ := c.Code(); code != 0 {
		t.Fatalf("%q exited with %d", script, code)
	}
	return c
}

func TestCommandWithoutDescendantsNeedsNoScan(t *testing.T) {
	withAndWithoutGuard(t, func(t *testing.T, guard *Orders) {
		c := runScript(t, guard, "true & wait")
		if n := len(c.family.session.older); n > 0 {
			t.Errorf("Start read %d processes, want none", n)
		}
		if c.Alive() {
			t.Error("Alive = true, want false")
		}
		if c.family.session != nil {
			t.Error("Alive searched the session")
		}
	})
}

func TestDescendantInAnotherGroupIsFound(t *testing.T) {
	for name, script := range map[string]string{
		"child":  "set -m; sleep 1000 &",
		"orphan": "(set -m; sleep 1000 &); true",
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutGuard(t, func(t *testing.T, guard *Orders) {
				defer killDescendants()
				if !runScript(t, guard, script).Alive() {
					t.Error("Alive = false, want true")
				}
			})
		})
	}
}

func TestOlderChildIsNotPartOfTheCommand(t *testing.T) {
	withAndWithoutGuard(t, func(t *testing.T, guard *Orders) {
		defer killDescendants()
		attr := &syscall.ProcAttr{Env: os.Environ(), Sys: &syscall.SysProcAttr{Setpgid: true}}
		if _, err := syscall.ForkExec("/usr/bin/env", []string{"env", "sleep", "1000"}, attr); err != nil {
			t.Fatal(err)
		}
		c := runScript(t, guard, "set -m; sleep 1000 &")
		if members := c.family.members(); len(members) != 1 {
			t.Errorf("members = %+v, want only the command's background process", members)
		}
	})
}

// The orphans of such a guard go to another process, so having no children proves nothing.
func TestGuardThatCannotAdoptDoesNotRuleOutDescendants(t *testing.T) {
	redlatch, inherited, err := pair()
	if err != nil {
		t.Fatal(err)
	}
	defer redlatch.f.Close()
	defer inherited.Close()
	g := &guard{link: link{inherited}}
	g.report(0)
	if w, _, err := redlatch.receive(); err != nil || w != msgExited {
		t.Errorf("the first message is %c, %v; want %c", w, err, msgExited)
	}
}
