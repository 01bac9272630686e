// Package rpctext strips gRPC's framing from error messages.
package rpctext

import (
	"strconv"
	"strings"
)

// Plain returns err without gRPC's prefix in its message, or nil if err is nil.
func Plain(err error) error {
	if err == nil {
		return nil
	}
	code, text, ok := strings.Cut(err.Error(), " desc = ")
	if !ok || !strings.HasPrefix(code, "rpc error: code = ") {
		return err
	}
	if _, quoted, ok := strings.Cut(text, " desc = "); ok { // no connection could be made
		if cause, err := strconv.Unquote(quoted); err == nil {
			text = strings.TrimPrefix(cause, "transport: ")
		}
	}
	return &plain{err, text}
}

type plain struct {
	error
	text string
}

func (e *plain) Error() string { return e.text }
func (e *plain) Unwrap() error { return e.error }
