package servertest

import (
	"os"
	"syscall"
)

// Signal sends a signal to a child process. For SIGSTOP it waits until the child has stopped:
// delivery is asynchronous, and on a busy machine a server can handle several more requests first.
func Signal(child *os.Process, s os.Signal) error {
	if err := child.Signal(s); err != nil || s != syscall.SIGSTOP {
		return err
	}
	const pid, exited, stopped, keep = 1, 4, 2, 1 << 24 // P_PID, WEXITED, WSTOPPED, WNOWAIT
	interrupted := true
	for interrupted {
		_, _, err := syscall.Syscall6(syscall.SYS_WAITID, pid, uintptr(child.Pid), 0, exited|stopped|keep, 0, 0)
		interrupted = err == syscall.EINTR
	}
	return nil // stopped or exited
}
