package driver

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"
)

// Kind classifies a store's error.
type Kind uint8

const (
	Unavailable Kind = iota // no response or a temporary failure; the call may have taken effect
	Denied                  // wrong credentials or missing permissions
	Misplaced               // the lock's location contains other data, which the message describes
	Refused                 // the store does not support the request; a retry cannot succeed
)

// Fault is an error with its kind. Its text is the service's own.
type Fault struct {
	Kind Kind
	Err  error

	// Done means that a Leave was applied, but a failover may undo it.
	Done bool

	// Crowded means that the call's context ended while it was queued behind other calls to a
	// healthy service. It can be retried. Like any call that timed out, it may still take effect.
	Crowded bool

	// Unrecognized means that the kind is Unavailable only because the cause is unknown. A retry
	// may succeed, but every client may also get this error forever. See [Outage].
	Unrecognized bool

	// Closed means that the program has closed the Store or its client, so no later call can succeed.
	// The kind is Unavailable. A store should set it at least for Join and Leave, which are otherwise retried.
	Closed bool
}

func (f *Fault) Error() string { return f.Err.Error() }
func (f *Fault) Unwrap() error { return f.Err }

// Crowded reports whether err is a [Fault] with Crowded set.
func Crowded(err error) bool {
	var f *Fault
	return errors.As(err, &f) && f.Crowded
}

// Done reports whether err is a [Fault] with Done set.
func Done(err error) bool {
	var f *Fault
	return errors.As(err, &f) && f.Done
}

// Closed reports whether err is a [Fault] with Closed set.
func Closed(err error) bool {
	var f *Fault
	return errors.As(err, &f) && f.Closed
}

// Outage reports whether err is a recognized outage: the service cannot be reached, or reports that
// it cannot serve for now. Only an outage justifies a fallback. After a permanent rejection, every
// host would fall back every time.
//
// Silence is an outage only after a call's full time, [lease.CallTimeout]. A store cannot know that,
// so its caller must disregard a call that it cut short. The errors of Lock and TryLock already do.
//
// An error without a [Fault] is an outage only if it is a timeout or a failed connection.
func Outage(err error) bool {
	if f, ok := errors.AsType[*Fault](err); ok {
		return f.Kind == Unavailable && !f.Unrecognized && !f.Crowded && !f.Closed
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return false // such as a missing password file, whose errno looks like a network error
	}
	if _, ok := errors.AsType[networkError](err); ok {
		// crypto/tls has no type for its alerts. A certificate error can be joined with the network
		// error of another address, which must not hide it.
		text := err.Error()
		return !strings.Contains(text, " error: tls: ") && !strings.Contains(text, "x509: ")
	}
	return errors.Is(err, context.Canceled) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// networkError is net.Error, without the import. context.DeadlineExceeded implements it too.
type networkError interface {
	error
	Timeout() bool
	Temporary() bool
}
