//go:build !windows

package hangup

import "syscall"

var (
	connErrors = []error{syscall.ECONNRESET, syscall.EPIPE}
	pipeErrors = []error{syscall.EPIPE}
)
