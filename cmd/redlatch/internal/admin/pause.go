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

// Pause keeps the jobs that match pattern from starting for d. See [jobstate.Pause].
func (op *Operator) Pause(ctx context.Context, pattern string, d time.Duration, reason string) (AuditRecord, error) {
	if pattern != jobstate.AllJobs && strings.Contains(pattern, "*") {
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

// Resume removes the operator's pause with exactly this pattern, or else those of others. If there
// is none, the outcome is NotPaused.
func (op *Operator) Resume(ctx context.Context, pattern string) (AuditRecord, error) {
	removed, err := jobstate.Of(op.Locks).Resume(ctx, pattern, op.actor().User)
	if err != nil {
		return AuditRecord{}, err
	}
	if removed == nil {
		return op.Unchanged(NotPaused, pattern), nil
	}
	r := op.NewRecord(Resumed, pattern)
	for _, p := range removed {
		r.Owners = append(r.Owners, p.By)
	}
	op.Record(ctx, r)
	return r, nil
}

// Forget deletes the history of a job, or of the jobs under a prefix, and returns how many.
func (op *Operator) Forget(ctx context.Context, pattern string) (deleted int, err error) {
	if deleted, err = jobstate.Of(op.Locks).Forget(ctx, pattern); deleted > 0 {
		r := op.NewRecord(Forgotten, pattern)
		r.Jobs = deleted
		op.Record(ctx, r)
	}
	return deleted, err
}

// PrefixOfGlob suggests a prefix to use in place of a name that contains "*".
func PrefixOfGlob(glob string) string {
	literal, _, _ := strings.Cut(glob, "*")
	return cmp.Or(literal[:strings.LastIndex(literal, "/")+1], "PREFIX/")
}
