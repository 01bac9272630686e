package process

import "golang.org/x/sys/unix"

// waitProcess returns a function that waits for the process to exit and reports whether waiting
// succeeded. It uses a pidfd, so PID reuse cannot affect it.
func waitProcess(pid int) func() bool {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil
	}
	return func() bool {
		defer unix.Close(fd)
		for {
			n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1)
			switch {
			case n == 1:
				return true
			case err != unix.EINTR:
				return false
			}
		}
	}
}
