package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/pgstore"
)

// Exit codes, chosen to avoid those that jobs commonly use. Most come from sysexits.h; 124 is the
// code of timeout(1).
const (
	codeUsage       = 64
	codeUnavailable = 69
	codeInternal    = 70
	codeHeld        = 75
	codeDenied      = 77
	codeConfig      = 78
	codeLost        = 79
	codeMaxRuntime  = 124
)

// failure is an error with an exit code and a hint.
type failure struct {
	code int
	kind string // stable, for programs: usage, held, wait_timeout, lost, unavailable, denied, conflict, not_found, internal
	msg  string // what happened
	next string // what to do about it
	told bool   // already reported

	cause error // the underlying error, if any
}

func (f *failure) Error() string { return f.msg }

// errorJSON is a failure for programs.
type errorJSON struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

func (f *failure) json() errorJSON { return errorJSON{f.kind, f.msg, f.next} }

func usage(format string, args ...any) *failure {
	return &failure{code: codeUsage, kind: "usage", msg: fmt.Sprintf(format, args...)}
}

// noResponse is the failure for a store that did not respond within timeout.
func noResponse(timeout time.Duration) *failure {
	f := unavailable("no response within %s", duration.Format(timeout))
	f.next, f.cause = hintUnreachable, context.DeadlineExceeded
	return f
}

// explain converts err to a failure with an exit code and a hint.
func explain(err error) *failure {
	if known, ok := errors.AsType[*failure](err); ok {
		return known
	}
	cause := err
	op, hasOp := errors.AsType[*redlatch.Error](err)
	if hasOp {
		cause = op.Err // the caller names the operation and the lock
	}
	var cannot *child.CannotRunError
	var mode *lease.ModeError
	f := &failure{code: codeInternal, kind: "internal", msg: errorMessage(cause), cause: cause}
	switch {
	case errors.As(err, &cannot):
		f.code, f.kind = cannot.Code, "not_found"
	case errors.Is(err, redlatch.ErrInvalid):
		f.code, f.kind = codeUsage, "usage"
	case errors.Is(err, redlatch.ErrUnsupported), noSuchRedisDB(cause):
		f.code, f.kind, f.next = codeUsage, "usage", hintFor(cause, "")
	case errors.As(err, &mode):
		f.code, f.kind, f.msg = codeUsage, "conflict", mode.Error()
		if hasOp {
			f.msg = lease.Printable(op.Name) + ": " + f.msg
		}
		f.next = "all concurrent users of a name must specify the same --slots, or none"
	case errors.Is(err, redlatch.ErrConflict):
		f.code, f.kind = codeUsage, "conflict"
		f.next = "use another name or --namespace, or on Redis another prefix in the store's URL (?prefix=)"
	case errors.Is(err, redlatch.ErrDenied):
		f.code, f.kind, f.next = codeDenied, "denied", hintLogin
	case errors.Is(err, redlatch.ErrHeld), errors.Is(err, redlatch.ErrSealed), errors.Is(err, redlatch.ErrQueueFull):
		f.code, f.kind = codeHeld, "held"
	case errors.Is(err, redlatch.ErrLost):
		f.code, f.kind = codeLost, "lost"
	case errors.Is(err, redlatch.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		f.code, f.kind, f.next = codeUnavailable, "unavailable", hintFor(cause, hintUnreachable)
	}
	return f
}

var (
	// scriptLocation matches the suffix that Redis and Valkey add to an error from a script.
	scriptLocation = regexp.MustCompile(`\.? script: ([0-9a-f]{40}, )?on @user_script:\d+\.?`)

	// goTimeout matches the timeout messages of the standard library and pgx.
	goTimeout = regexp.MustCompile(`(timeout: )?(context deadline exceeded|i/o timeout)(: context deadline exceeded)*`)
)

// errorMessage formats err as one line, without details that mean nothing to a user.
func errorMessage(err error) string {
	text := err.Error()
	if errors.Is(err, pgstore.ErrNoTable) {
		text, _, _ = strings.Cut(text, "\n") // the hint contains the SQL that follows
		text = strings.TrimSuffix(text, ":")
	}
	text = scriptLocation.ReplaceAllString(text, "")
	return oneLine(goTimeout.ReplaceAllString(text, "timed out"))
}

// oneLine joins the distinct lines of text. pgx reports each address twice, with and without TLS.
func oneLine(text string) string {
	var kept []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(kept, line) {
			kept = append(kept, line)
		}
	}
	return strings.ReplaceAll(strings.Join(kept, "; "), ":; ", ": ")
}

// checkName reports an invalid lock name as a usage failure.
func checkName(name string) error {
	if err := lease.CheckName(name); err != nil {
		return usage("%v", err)
	}
	return nil
}
