package driver_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestOnlyRecognizedErrorsAreOutages(t *testing.T) {
	unknown := errors.New("unknown")
	for want, errs := range map[bool][]error{
		true: {
			&driver.Fault{Err: unknown}, context.DeadlineExceeded, context.Canceled, fmt.Errorf("read: %w", io.EOF), net.ErrClosed,
			&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, &net.DNSError{Err: "no such host", Name: "tls"},
		},
		false: {
			nil, unknown, &lease.ModeError{}, lease.ErrQueueFull, x509.UnknownAuthorityError{},
			&driver.Fault{Err: io.EOF, Unrecognized: true}, &driver.Fault{Err: io.EOF, Crowded: true}, &driver.Fault{Kind: driver.Denied, Err: io.EOF},
			&net.OpError{Op: "remote error", Err: errors.New("tls: bad certificate")}, &fs.PathError{Op: "open", Path: "password", Err: syscall.ENOENT},
			errors.Join(&net.OpError{Op: "dial", Err: syscall.ENETUNREACH}, x509.UnknownAuthorityError{}), // two Sentinels
		},
	} {
		for _, err := range errs {
			if got := driver.Outage(err); got != want {
				t.Errorf("Outage(%#v) = %v, want %v", err, got, want)
			}
		}
	}
}
