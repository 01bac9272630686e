// Package hangup recognizes the errors that report that the other end of a connection or pipe was
// closed. Windows defines syscall.ECONNRESET and syscall.EPIPE, but never returns them.
package hangup

import (
	"errors"
	"io"
	"slices"
)

// Conn reports whether the peer closed or reset a connection.
func Conn(err error) bool { return errors.Is(err, io.EOF) || isAny(err, connErrors) }

// Pipe reports whether a write failed because the pipe has no reader.
func Pipe(err error) bool { return isAny(err, pipeErrors) }

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
