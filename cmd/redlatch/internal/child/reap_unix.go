//go:build unix

package child

import (
	"errors"
	"sync"
	"syscall"
)

// reaper waits for all children of this process: the command or the guard, and the orphans adopted
// when the guard dies or this process is PID 1. Successive commands share one reaper, because
// concurrent wait calls would consume each other's results once a command leaves a process behind.
//
// No other part of the program may have child processes at the same time.
var reaper struct {
	sync.Mutex // held during Start, so that a child is registered before its exit is handled

	child *Child // the most recent child; earlier ones are closed
	runs  bool
	more  bool // a child was started since the last check
}

// expect registers c with the reaper. The caller must hold the reaper's lock.
func expect(c *Child) {
	reaper.child, reaper.more = c, true
	if !reaper.runs {
		reaper.runs = true
		go reap()
	}
}

func reap() {
	for {
		var ws syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &ws, syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err == nil:
			reaper.Lock()
			reaper.child.reaped(pid, ws)
			reaper.Unlock()
		default: // ECHILD: no children remain
			if c := lastReaped(); c != nil {
				if c.guard != nil {
					<-c.guard.drained
				}
				c.exitUnknown()
				return
			}
		}
	}
}

// lastReaped marks the reaper as stopped and returns the current child. If a child was started
// since the last check, it returns nil and the reaper must continue.
func lastReaped() *Child {
	reaper.Lock()
	defer reaper.Unlock()
	if reaper.more {
		reaper.more = false
		return nil
	}
	reaper.runs = false
	return reaper.child
}

// reaped handles a child process that exited or stopped.
func (c *Child) reaped(pid int, ws syscall.WaitStatus) {
	sig, stopped := stopSignal(ws)
	switch {
	case stopped:
		if pid == c.pid {
			c.stopped(sig)
		}
	case pid == c.pid:
		c.exit(ws)
	case c.guard != nil && pid == c.guard.pid:
		close(c.guard.ended)
	}
}

// stopSignal reports whether a process has stopped, and by which signal. On macOS and the BSDs,
// package syscall reports SIGSTOP as Continued. No wait call here asks for continued processes.
func stopSignal(ws syscall.WaitStatus) (sig syscall.Signal, stopped bool) {
	if ws.Continued() {
		return syscall.SIGSTOP, true
	}
	return ws.StopSignal(), ws.Stopped()
}
