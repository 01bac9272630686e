//go:build unix

package tee

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
)

// TempVariable names the directory in which output is held back.
const TempVariable = "TMPDIR"

// maxPipe is the most that a pipe can hold, unless root has raised the limit.
const maxPipe = 1 << 20

// New connects cmd's standard output and error to a Tee that keeps limit bytes. If hold is set, the
// output is held back until Show. Otherwise a terminal stays connected directly, because a program
// behaves differently without one. Streams with the same destination share a pipe, which preserves
// their order. Call New before the command starts.
//
// The command never receives a spool's file, which ">/dev/stderr" would truncate.
func New(cmd *child.Command, limit int, hold bool) (*Tee, error) {
	exited, notify, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	t := &Tee{limit: limit, ends: []*os.File{notify}, done: make(chan struct{})}
	var relays sync.WaitGroup
	connect := func(to *os.File, fd int) (*os.File, error) {
		var sink io.Writer = to
		if hold {
			s, err := t.newSpool(to)
			if err != nil {
				return nil, err
			}
			sink, to = s, s.file
		} else if child.IsTerminal(fd) {
			return to, nil
		}
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		t.ends = append(t.ends, w)
		fds := []unix.PollFd{{Fd: int32(r.Fd()), Events: unix.POLLIN}, {Fd: int32(exited.Fd()), Events: unix.POLLIN}}
		standby := startStandby(r, to)
		relays.Go(func() {
			if finished := t.relay(r, sink, fds); finished {
				_, _ = standby.WriteString("\n")
			}
			_, _ = standby.Close(), r.Close()
		})
		return w, nil
	}
	out, err := connect(os.Stdout, 1)
	errs := out
	if err == nil && !sameFile(os.Stdout, os.Stderr) {
		errs, err = connect(os.Stderr, 2)
	}
	go func() {
		relays.Wait()
		_ = exited.Close()
		close(t.done)
	}()
	if err != nil {
		t.Close()
		return nil, err
	}
	cmd.Out, cmd.Err = out, errs
	return t, nil
}

// tempFile returns a file that disappears even if this process is killed.
func tempFile() (*os.File, error) {
	f, err := os.CreateTemp("", "redlatch-*")
	if err == nil {
		_ = os.Remove(f.Name())
	}
	return f, err
}

func sameFile(a, b *os.File) bool {
	x, _ := a.Stat()
	y, _ := b.Stat()
	return os.SameFile(x, y) // false after an error
}

// relay copies from a pipe until the command has exited and the pipe is empty. fds are the pipe and
// the notification of that exit. It reports whether the stream is over.
func (t *Tee) relay(from *os.File, to io.Writer, fds []unix.PollFd) (finished bool) {
	buf := make([]byte, 64<<10)
	for left, timeout := maxPipe, -1; left > 0; {
		if _, err := unix.Poll(fds, timeout); err != nil {
			continue // interrupted by a signal
		}
		if fds[0].Revents == 0 {
			if timeout == 0 {
				return false
			}
			timeout = 0 // the command may have written after the pipe was polled
			continue
		}
		n, err := from.Read(buf)
		if err != nil {
			return true
		}
		if fds[1].Revents != 0 {
			left -= n // a descendant may never stop writing
		}
		t.keep(buf[:n])
		// Closing the pipe gives the command its SIGPIPE. Other errors, such as a full disk, would
		// not have terminated it.
		if _, err := to.Write(buf[:n]); errors.Is(err, syscall.EPIPE) {
			return true
		} else if err != nil {
			t.fail(err)
		}
	}
	return false
}

// startStandby starts a process that takes over the copying when the returned file is closed, unless
// a line is written to it first. Without it, a daemon that outlives the command would get SIGPIPE,
// and so would a command that cleans up after this process was killed.
//
// The shell exits immediately, so the standby is not a descendant that must end with the command. If
// there is no shell, there is no standby.
func startStandby(from, to *os.File) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		return nil
	}
	defer r.Close()
	sh := exec.Command("/bin/sh", "-c", "{ read -r line <&3 || exec cat <&4; } &")
	sh.Env, sh.Dir = []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}, "/"
	sh.Stdout, sh.ExtraFiles, sh.SysProcAttr = to, []*os.File{r, from}, &syscall.SysProcAttr{Setsid: true}
	_ = sh.Run()
	return w
}
