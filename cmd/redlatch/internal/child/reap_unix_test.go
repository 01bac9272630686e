//go:build unix

package child

import (
	"syscall"
	"testing"
)

// stops maps wait statuses to the signals that stopped the process.
var stops = map[syscall.WaitStatus]syscall.Signal{
	syscall.WaitStatus(syscall.SIGTSTP)<<8 | 0x7f: syscall.SIGTSTP,
	syscall.WaitStatus(syscall.SIGSTOP)<<8 | 0x7f: syscall.SIGSTOP,
	continuedStatus(): syscall.SIGSTOP,
}

// continuedStatus returns a status for which only Continued is true, as it is after SIGSTOP on macOS.
func continuedStatus() syscall.WaitStatus {
	if linux := syscall.WaitStatus(0xffff); linux.Continued() {
		return linux
	}
	return syscall.WaitStatus(syscall.SIGSTOP)<<8 | 0x7f
}

func TestStoppedProcessHasNotExited(t *testing.T) {
	for status, want := range stops {
		c := &Child{
			pid: 100, exited: make(chan struct{}), stops: make(chan syscall.Signal, 1),
			guard: &guardHandle{pid: 99, ended: make(chan struct{})},
		}
		c.reaped(c.guard.pid, status)
		c.reaped(c.pid, status)
		select {
		case <-c.exited:
			t.Errorf("status %#x: the command counts as exited", status)
		case <-c.guard.ended:
			t.Errorf("status %#x: the guard counts as exited", status)
		default:
		}
		if len(c.stops) != 1 || <-c.stops != want {
			t.Errorf("status %#x: the stop by signal %d was not reported", status, want)
		}
	}
}

func TestGuardReportsStoppedCommand(t *testing.T) {
	redlatch, inherited, err := pair()
	if err != nil {
		t.Fatal(err)
	}
	defer redlatch.f.Close()
	defer inherited.Close()
	g := &guard{link: link{inherited}}
	for status, want := range stops {
		g.report(status)
		if w, n, err := redlatch.receive(); err != nil || w != msgStopped || n != int64(want) {
			t.Errorf("status %#x: the message is %c %d, %v; want %c %d", status, w, n, err, msgStopped, want)
		}
	}
}
