package child

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// Child is a started command. Its descendants are not tracked on Windows.
type Child struct {
	cmd    *exec.Cmd
	exited chan struct{}
	stops  chan syscall.Signal
	code   int
}

// HasGuard reports whether this platform supports the guard.
const HasGuard = false

// IsTerminal always returns false on Windows, so that callers do not redraw lines.
func IsTerminal(int) bool { return false }

// Look returns the path of a command's executable.
func Look(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return "", &CannotRunError{Name: name, Code: CodeNotFound, Err: errNotFound}
	case isNotExist(err):
		return "", &CannotRunError{Name: name, Code: CodeNotFound, Err: errNoFile}
	case err != nil:
		return "", &CannotRunError{Name: name, Code: CodeCannotRun, Err: err}
	}
	return path, nil
}

func isNotExist(err error) bool {
	return errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist)
}

// Start starts the command. It inherits the standard streams that c does not set.
func Start(c Command) (*Child, error) {
	cmd := &exec.Cmd{Path: c.Path, Args: c.Args, Env: c.Env, Stdin: cmp.Or(c.In, os.Stdin), Stdout: cmp.Or(c.Out, os.Stdout), Stderr: cmp.Or(c.Err, os.Stderr)}
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
	if err := cmd.Start(); err != nil {
		return nil, startError(c.Args[0], err)
	}
	child := &Child{cmd: cmd, exited: make(chan struct{}), stops: make(chan syscall.Signal)}
	go func() {
		_ = cmd.Wait() // the result is in ProcessState
		child.code = cmd.ProcessState.ExitCode()
		close(child.exited)
	}()
	return child, nil
}

// PID returns the command's process ID.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Exited is closed when the command exits.
func (c *Child) Exited() <-chan struct{} { return c.exited }

// Code returns the command's exit code. It is valid once Exited is closed.
func (c *Child) Code() (code int, signal string) { return c.code, "" }

// Signal sends Ctrl-Break, the only termination request available on Windows.
func (c *Child) Signal(os.Signal) {
	_ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, uint32(c.PID())) // fails without a console; Kill follows
}

// Kill kills the command.
func (c *Child) Kill() { _ = c.cmd.Process.Kill() } // fails if it has already exited

// Alive reports whether the command still runs.
func (c *Child) Alive() bool {
	select {
	case <-c.exited:
		return false
	default:
		return true
	}
}

// Stops never delivers a signal: Windows has no job control.
func (c *Child) Stops() <-chan syscall.Signal { return c.stops }

// NeedsTerminal, ReclaimTerminal, Suspend and Continue do nothing without job control.
func (c *Child) NeedsTerminal(syscall.Signal) bool { return false }
func (c *Child) ReclaimTerminal()                  {}
func (c *Child) Suspend() bool                     { return false }
func (c *Child) Continue()                         {}

// Untracked returns nil, because the help states this platform's limit.
func (c *Child) Untracked() error { return nil }

// Hunt does nothing, because descendants are not tracked.
func (c *Child) Hunt(time.Duration) {}

// Acted, Overtaken, Unguarded, Orphaned and Extend do nothing without a guard.
func (c *Child) Acted() <-chan struct{}     { return nil }
func (c *Child) Overtaken() bool            { return false }
func (c *Child) Unguarded() <-chan struct{} { return nil }
func (c *Child) Orphaned() bool             { return false }
func (c *Child) Extend()                    {}

// Close does nothing.
func (c *Child) Close() {}
