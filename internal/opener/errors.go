package opener

import (
	"errors"
	"fmt"
	"net"

	"github.com/redlatch/redlatch"
)

// WithKind returns an error that has the text of err and matches both err and kind.
func WithKind(err, kind error) error { return &kindError{err, kind} }

type kindError struct{ err, kind error }

func (e *kindError) Error() string   { return e.err.Error() }
func (e *kindError) Unwrap() []error { return []error{e.err, e.kind} }

// InvalidURL returns err as an error that matches redlatch.ErrInvalid.
func InvalidURL(err error) error {
	return WithKind(fmt.Errorf("invalid store URL: %w", err), redlatch.ErrInvalid)
}

// IsTLSAlert reports whether the peer sent a TLS alert. crypto/tls exports no type for it.
func IsTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}
