package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// Pause keeps the jobs that match pattern, a name or a prefix that ends in "/", from starting for d.
func (op *Operator) Pause(ctx context.Context, pattern string, d time.Duration, reason string) (AuditRecord, error) {
	if strings.Contains(pattern, "*") {
		return AuditRecord{}, exit.Usagef("%s: wildcards are not supported; use a job name or a prefix such as %s",
			lease.Printable(pattern), view.Quote(lease.Printable(PrefixOfGlob(pattern))))
	}
	rule, err := jobstate.Of(op.Locks).Pause(ctx, pattern, d, op.actor().User, reason)
	if err != nil {
		return AuditRecord{}, err
	}
	r := op.NewRecord(Paused, pattern)
	r.Reason, r.ForMS, r.Until = reason, d.Milliseconds(), view.OptionalTime(rule.Until)
	op.Record(ctx, r)
	return r, nil
}

// Resume removes the pause with exactly this pattern. If there is none, the outcome is NotPaused.
func (op *Operator) Resume(ctx context.Context, pattern string) (AuditRecord, error) {
	removed, err := jobstate.Of(op.Locks).Resume(ctx, pattern)
	if err != nil {
		return AuditRecord{}, err
	}
	if removed == nil {
		return op.Unchanged(NotPaused, pattern), nil
	}
	r := op.NewRecord(Resumed, pattern)
	op.Record(ctx, r)
	return r, nil
}

// PrefixOfGlob suggests a prefix to use in place of a name that contains "*".
func PrefixOfGlob(glob string) string {
	literal, _, _ := strings.Cut(glob, "*")
	return cmp.Or(literal[:strings.LastIndex(literal, "/")+1], "PREFIX/")
}
