package hangup

import "syscall"

const errNoData syscall.Errno = 232 // ERROR_NO_DATA: the pipe is being closed

var (
	connErrors = []error{syscall.WSAECONNRESET, syscall.WSAECONNABORTED}
	pipeErrors = []error{syscall.ERROR_BROKEN_PIPE, errNoData}
)
