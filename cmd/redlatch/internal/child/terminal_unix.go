//go:build unix

package child

import (
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// terminal is the controlling terminal, nil if there is none.
//
// The command has its own process group, and only the foreground group may read from the terminal.
// If stdin and stdout are both terminals, the command starts in the foreground and receives Ctrl-C
// and Ctrl-Z directly. In a pipeline such as "redlatch run x -- cmd | less" other processes need
// the terminal, so the command gets it only after being stopped for accessing it. Until then
// redlatch forwards Ctrl-C.
type terminal struct {
	fd   int
	own  int  // our group
	lent bool // the command was given the terminal
}

func openTerminal() *terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOCTTY, 0)
	if err != nil {
		return nil
	}
	return &terminal{fd: fd, own: unix.Getpgrp()}
}

// wanted reports whether the command should have the terminal from the start.
func (t *terminal) wanted() bool {
	return t != nil && t.foreground() && IsTerminal(0) && IsTerminal(1)
}

// setLent records whether the command starts in the foreground.
func (t *terminal) setLent(lent bool) {
	if t != nil {
		t.lent = lent
	}
}

func (t *terminal) isLent() bool { return t != nil && t.lent }

// IsTerminal reports whether a descriptor is a terminal.
func IsTerminal(fd int) bool { return term.IsTerminal(fd) }

func (t *terminal) foregroundGroup() (int, error) { return unix.IoctlGetInt(t.fd, unix.TIOCGPGRP) }

// foreground reports whether our process group is in the foreground.
func (t *terminal) foreground() bool {
	group, err := t.foregroundGroup()
	return err == nil && group == t.own
}

func (t *terminal) lend(group int) {
	if t != nil && t.foreground() {
		t.lent = unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, group) == nil
	}
}

// anyGroup matches every process group. No group has this ID.
const anyGroup = 0

// reclaim takes the terminal back if group still has it.
func (t *terminal) reclaim(group int) {
	if t == nil || !t.lent {
		return
	}
	current, err := t.foregroundGroup()
	groupHasTerminal := group == anyGroup || current == group
	if err == nil && groupHasTerminal {
		t.ignoreWriteStops()
		_ = unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, t.own)
	}
}

// ignoreWriteStops ignores SIGTTOU, which would stop this process when it reclaims the terminal.
// Call it only after starting the command, which would inherit the setting.
func (t *terminal) ignoreWriteStops() {
	if t != nil {
		signal.Ignore(syscall.SIGTTOU)
	}
}

func (t *terminal) close() {
	if t != nil {
		unix.Close(t.fd)
	}
}

// Stops delivers the signals that stop the command, but not other processes in its group.
func (c *Child) Stops() <-chan syscall.Signal { return c.stops }

// LendTerminalIfNeeded moves the command to the foreground if sig stopped it for accessing the
// terminal and we are in the foreground. If it returns true, the caller must call Continue.
func (c *Child) LendTerminalIfNeeded(sig syscall.Signal) bool {
	accessedTerminal := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
	if c.tty == nil || !accessedTerminal || !c.tty.foreground() {
		return false
	}
	c.tty.lend(c.pid)
	return true
}

// Suspend stops the command and this process for job control, and reports whether it could. The
// command's group is stopped first, with SIGSTOP, because the lock is not renewed while this
// process is stopped. After SIGCONT, the caller must call Continue if the lock is still held.
func (c *Child) Suspend() bool {
	if c.tty == nil || !jobControl() {
		return false
	}
	c.Signal(syscall.SIGSTOP)
	if group, err := c.tty.foregroundGroup(); err == nil && group == c.pid {
		_ = unix.IoctlSetPointerInt(c.tty.fd, unix.TIOCSPGRP, c.tty.own)
	}
	// The shell waits for the whole job, so stop our whole process group.
	_ = syscall.Kill(0, syscall.SIGSTOP)
	return true
}

// jobControl reports whether a shell could resume this process: we are in its session but not in
// its process group.
func jobControl() bool {
	session, err := unix.Getsid(0)
	if err != nil || session == unix.Getpgrp() {
		return false
	}
	parents, err := unix.Getsid(unix.Getppid())
	return err == nil && parents == session
}

// ReclaimTerminal moves this process to the foreground if the command's group is there.
func (c *Child) ReclaimTerminal() {
	c.tty.reclaim(c.pid)
	c.tty.setLent(false)
}

// Continue resumes the group, in the foreground if it was there before.
func (c *Child) Continue() {
	if c.tty != nil && c.tty.lent {
		c.tty.lend(c.pid)
	}
	c.Signal(syscall.SIGCONT)
}
