// Package exit defines the command's exit codes and the error type that carries them.
package exit

import "fmt"

// Exit codes, chosen to avoid those that jobs commonly use. Most come from sysexits.h; 124 is the
// code of timeout(1).
const (
	Usage       = 64
	Unavailable = 69
	Internal    = 70
	Held        = 75
	Denied      = 77
	Config      = 78
	Lost        = 79
	MaxRuntime  = 124
)

// Error is an error with an exit code and a hint.
type Error struct {
	Code     int
	Kind     string // stable, for programs: usage, held, wait_timeout, lost, unavailable, denied, conflict, not_found, internal
	Message  string // what happened
	Hint     string // what to do about it
	Reported bool   // already reported

	Cause error // the underlying error, if any
}

func (f *Error) Error() string { return f.Message }

// ErrorJSON is the JSON form of an Error.
type ErrorJSON struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// JSON returns the JSON form of f.
func (f *Error) JSON() ErrorJSON { return ErrorJSON{f.Kind, f.Message, f.Hint} }

// Usagef returns an error for an invalid command line.
func Usagef(format string, args ...any) *Error {
	return &Error{Code: Usage, Kind: "usage", Message: fmt.Sprintf(format, args...)}
}

// Configf returns an error for an invalid configuration.
func Configf(format string, args ...any) *Error {
	return &Error{Code: Config, Kind: "config", Message: fmt.Sprintf(format, args...), Hint: "redlatch config path lists the files that are read"}
}

// Internalf returns an error for an unexpected failure.
func Internalf(format string, args ...any) *Error {
	return &Error{Code: Internal, Kind: "internal", Message: fmt.Sprintf(format, args...)}
}

// Unavailablef returns an error for a store that cannot be used.
func Unavailablef(format string, args ...any) *Error {
	return &Error{Code: Unavailable, Kind: "unavailable", Message: fmt.Sprintf(format, args...)}
}
