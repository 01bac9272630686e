//go:build unix

package servertest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Group is a process group that is killed when this process exits for any reason.
//
// Deferred calls do not run after a test timeout or SIGKILL. Linux's parent death signal is not
// portable, and it follows the parent thread, so it would need a locked thread per server. Instead,
// the group leader is a shell that reads a pipe from this process. On EOF it removes the servers'
// files and kills the group.
//
// There is no race at startup: a server joins the group before exec, and holds the pipe open until
// then. The shell ignores SIGHUP, which the kernel sends to an orphaned group with a stopped
// member.
type Group struct {
	leader *exec.Cmd
	alive  io.Closer
	as     *syscall.Credential // user to run servers as; nil for the current user
}

// NewGroup starts a group leader. dir is the members' data directory, or "" if they have none.
func NewGroup(dir string) (*Group, error) {
	// Retry rm because a running server may create a file during the removal.
	leader := exec.Command("/bin/sh", "-c", `trap '' HUP; read _; rm -rf "$1" || rm -rf "$1"; kill -9 0`, "sh", dir)
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	alive, err := leader.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := leader.Start(); err != nil {
		return nil, err
	}
	return &Group{leader: leader, alive: alive}, nil
}

// start runs a program in the group, with stdout and stderr redirected to output.
func (g *Group) start(output *os.File, dir string, env []string, program string, args ...string) (*process, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, output, output
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.ID(), Credential: g.as}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	p.waiter.Go(func() {
		defer close(p.exited)
		_ = cmd.Wait() // the log is more informative than the exit code
	})
	return p, nil
}

// ID returns the process group ID, for SysProcAttr.Pgid.
func (g *Group) ID() int { return g.leader.Process.Pid }

// End kills the group. Its ID cannot be reused before the leader is reaped.
func (g *Group) End() {
	_ = syscall.Kill(-g.ID(), syscall.SIGKILL)
	_ = g.leader.Wait() // "signal: killed" is expected
	g.alive.Close()
}

// findProgram returns the path of the first of the programs that is installed. Debian has some
// servers in /usr/sbin, which is only in root's PATH.
func findProgram(names ...string) (string, error) {
	for _, dir := range []string{"", "/usr/sbin/"} {
		for _, name := range names {
			if path, err := exec.LookPath(dir + name); err == nil {
				return path, nil
			}
		}
	}
	return "", fmt.Errorf("%s is not installed: run `make deps`", strings.Join(names, " or "))
}

// A process is one run of a server.
type process struct {
	cmd    *exec.Cmd
	waiter sync.WaitGroup
	exited chan struct{}
}

func (p *process) signal(s os.Signal) error {
	if err := Signal(p.cmd.Process, s); err != nil {
		return fmt.Errorf("%v to process %d: %w", s, p.cmd.Process.Pid, err)
	}
	return nil
}

// stop sends a signal and waits for the process to exit.
func (p *process) stop(s os.Signal) error {
	if err := p.signal(s); err != nil {
		return err
	}
	select {
	case <-p.exited:
		return nil
	case <-time.After(startTimeout):
		return fmt.Errorf("%s did not exit within %v", p.cmd.Path, startTimeout)
	}
}

// kill kills the process if it is running and waits for it to exit.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	p.waiter.Wait()
}
