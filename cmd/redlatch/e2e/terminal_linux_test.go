package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// terminal opens a pseudoterminal and returns the user's end and the program's end.
func terminal(t *testing.T) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { person.Close() })
	if err := unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return person, program
}

// atTerminal runs script in a shell with job control on a terminal and captures the output.
func atTerminal(t *testing.T, store, script string) (person *os.File, printed *output, shell *exec.Cmd) {
	t.Helper()
	person, program := terminal(t)
	shell = exec.Command("bash", "-m", "-c", script)
	shell.Env = environ(urlVariable+"="+store, "REDLATCH="+binary)
	shell.Stdin, shell.Stdout, shell.Stderr = program, program, program
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = shell.Process.Kill()
		_ = shell.Wait()
	})
	printed = new(output)
	go func() { _, _ = io.Copy(printed, person) }() // returns when the terminal closes
	return person, printed, shell
}

func waitForOutput(t *testing.T, printed *output, text string) {
	t.Helper()
	servertest.Eventually(t, waitTimeout, "the terminal to show "+text, func() bool { return strings.Contains(printed.String(), text) })
}

func typeText(t *testing.T, person *os.File, text string) {
	t.Helper()
	if _, err := person.WriteString(text); err != nil {
		t.Fatal(err)
	}
}

func TestTheCommandHasTheTerminal(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	t.Run("reads input", func(t *testing.T) {
		person, printed, _ := atTerminal(t, store, `"$REDLATCH" run -c 'echo ready; read x; echo "got <$x>"' a; echo "code $?"; read y; echo "shell <$y>"`)
		waitForOutput(t, printed, "ready")
		typeText(t, person, "hello\n")
		waitForOutput(t, printed, "got <hello>")
		waitForOutput(t, printed, "code 0")
		typeText(t, person, "bye\n")
		waitForOutput(t, printed, "shell <bye>")
	})
	t.Run("reads input in a pipeline", func(t *testing.T) {
		person, printed, _ := atTerminal(t, store, `"$REDLATCH" run -c 'echo ready; read x; echo "got <$x>"' b | cat; echo "code $?"`)
		waitForOutput(t, printed, "ready")
		typeText(t, person, "hello\n")
		waitForOutput(t, printed, "got <hello>")
		waitForOutput(t, printed, "code 0")
	})
	t.Run("receives Ctrl-C", func(t *testing.T) {
		person, printed, _ := atTerminal(t, store, `"$REDLATCH" run -c 'trap "echo not yet" INT; echo ready; read x; echo "got <$x>"; trap - INT; kill -INT $$' c; echo "code $?"`)
		waitForOutput(t, printed, "ready")
		typeText(t, person, "\x03")
		waitForOutput(t, printed, "not yet")
		typeText(t, person, "x\n")
		waitForOutput(t, printed, "code 130")
	})
	t.Run("Ctrl-C ends the wait", func(t *testing.T) {
		holder := start(t, store, "run", "w", "--", "sh", "-c", "echo started; exec sleep 100")
		holder.waitFor(&holder.out, "started")
		person, printed, _ := atTerminal(t, store, `"$REDLATCH" run -w forever w -- true; echo "code $?"`)
		waitForOutput(t, printed, "waiting for w")
		typeText(t, person, "\x03")
		waitForOutput(t, printed, "code 130")
	})
	t.Run("progress redraws one line", func(t *testing.T) {
		holder := start(t, store, "run", "l", "--", "sh", "-c", "echo started; read x; sleep 100 & wait")
		holder.waitFor(&holder.out, "started")
		_, printed, _ := atTerminal(t, store, `TERM=xterm "$REDLATCH" run -w forever l -- echo hello`)
		line := regexp.MustCompile(`\r\x1b\[Kredlatch: waiting for l \(\d+s\) - held by `)
		servertest.Eventually(t, waitTimeout, "the line to change twice", func() bool { return len(line.FindAllString(printed.String(), -1)) > 2 })
		if n := strings.Count(printed.String(), "\n"); n != 0 {
			t.Errorf("%d lines: %q", n, printed.String())
		}
		holder.signal(syscall.SIGTERM)
		waitForOutput(t, printed, "\r\x1b[Kredlatch: acquired l after")
		waitForOutput(t, printed, "hello")
	})
	t.Run("Ctrl-Z suspends and fg continues", func(t *testing.T) {
		person, printed, _ := atTerminal(t, store,
			`"$REDLATCH" run -c 'echo ready; while read x; do echo "got <$x>"; done' d; echo "stopped $?"; read y; fg >/dev/null; echo "code $?"`)
		waitForOutput(t, printed, "ready")
		typeText(t, person, "\x1a")
		waitForOutput(t, printed, "stopped 147")
		typeText(t, person, "on\n") // for the shell
		typeText(t, person, "more\n")
		waitForOutput(t, printed, "got <more>")
		typeText(t, person, "\x04")
		waitForOutput(t, printed, "code 0")
	})
	t.Run("losing the lock while suspended stops the command", func(t *testing.T) {
		// The command must not fork here: a shell cannot stop while its child is stopped before
		// exec.
		person, printed, _ := atTerminal(t, store,
			`"$REDLATCH" run -c 'echo ready; read x; echo "worked on <$x>"' e; echo "stopped $?"; read y; fg >/dev/null; echo "code $?"`)
		waitForOutput(t, printed, "ready")
		typeText(t, person, "\x1a")
		waitForOutput(t, printed, "stopped 147")
		servertest.Eventually(t, waitTimeout, "the end of the lease", func() bool {
			return start(t, store, "is-held", "e").code() == codeFree
		})
		typeText(t, person, "on\n") // for the shell
		typeText(t, person, "more\n")
		waitForOutput(t, printed, "code 79")
		if strings.Contains(printed.String(), "worked on <more>") {
			t.Errorf("the command continued without the lock: %q", printed.String())
		}
	})
}

func TestCommandDiesWithRedlatch(t *testing.T) {
	t.Parallel()
	p := start(t, redisURL(t), "run", "-c", `trap "" TERM; echo $$; while :; do sleep 1; done`, "x")
	group := p.printedPID()
	p.signal(syscall.SIGKILL)
	servertest.Eventually(t, waitTimeout, "the command to exit", func() bool { return groupGone(t, group) })
}
