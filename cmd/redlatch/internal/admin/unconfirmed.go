package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

// IsUnconfirmed reports whether a write that returned err may have been applied despite an error.
func IsUnconfirmed(err error) bool {
	return err != nil && diagnose.Explain(err).Code == exit.Unavailable
}

// CheckAvailable returns an error if the store does not respond to a read of name. It precedes an
// action whose error does not show whether a write was sent, so that an outage that began earlier
// is not recorded as an unknown outcome.
func (op *Operator) CheckAvailable(ctx context.Context, name string) error {
	if _, err := op.Locks.Inspect(ctx, name); errors.Is(err, redlatch.ErrUnavailable) {
		return err
	}
	return nil
}

// RecordUnconfirmed records an action that may have been applied, and returns the error to report.
func (op *Operator) RecordUnconfirmed(ctx context.Context, r AuditRecord, cause error) error {
	r.Unconfirmed = true
	r.shared = op.Record(ctx, r)
	subject, effect, check := lease.Printable(r.Name), r.Outcome, op.Scope.Command("who", r.Name)
	switch r.Outcome {
	case Broken, Resigned:
		effect = "taken from its holder"
	case Paused, Resumed:
		subject, check = view.PatternText(r.Name), op.Scope.Command("ls", "")
	case Forgotten:
		check = op.Scope.Command("history", r.Name)
	}
	f := diagnose.Explain(cause)
	f.Message += fmt.Sprintf("; the outcome is unknown: %s may have been %s%s", subject, effect, r.Reference())
	if warning := r.OverlapWarning(); warning != "" {
		f.Message += "; " + warning
	}
	if f.Hint != "" {
		f.Hint += "; "
	}
	f.Hint += "to see the outcome, run " + check
	return f
}
