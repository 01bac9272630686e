package jobrun

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// OverlapError means that a scheduled run was skipped because the job's own lock was not available.
type OverlapError struct {
	Job, Period string
	Err         error // matches ErrHeld or ErrSealed
}

// Summary describes the skip without the lock's holder.
func (e *OverlapError) Summary() string {
	return fmt.Sprintf("%s for %s was skipped, because an earlier run or another holder still has its lock", lease.Printable(e.Job), e.Period)
}

func (e *OverlapError) Error() string { return e.Summary() + ": " + e.Err.Error() }
func (e *OverlapError) Unwrap() error { return e.Err }

// recordOverlap starts the history of a job whose first run was skipped, if err is an
// [OverlapError]. A job that has a history becomes late without another record.
func (r *Run) recordOverlap(ctx context.Context, err error) {
	overlap, ok := errors.AsType[*OverlapError](err)
	if !ok || !r.History || errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	ctx = context.WithoutCancel(ctx)
	h, err := r.Records.HistoryInTurn(ctx, r.Job)
	if err != nil || (h != nil && h.Monitored()) {
		r.warn(err)
		return
	}
	run := jobstate.Run{Period: overlap.Period, Outcome: jobstate.NotStarted, Reason: overlap.Summary(), Host: r.Locker.Owner().Host}
	r.warn(r.RecordsForRun().Record(ctx, r.Job, r.Expect, run))
}

// mayOverlap reports whether the run belongs to a calendar period. Unlike scheduled runs, the runs of
// different calendar periods do not exclude each other.
func (r *Run) mayOverlap(held *redlatch.Held) bool {
	return r.Period != nil && !r.Period.End().IsZero() && !r.scheduled(held)
}

// warnOfEarlierRun warns if the history shows that the run of another period is still in progress.
func (r *Run) warnOfEarlierRun(ctx context.Context, held *redlatch.Held) {
	h, _ := r.Records.HistoryInTurn(context.WithoutCancel(ctx), r.Job) // recording the run reports a history that is inaccessible
	if h == nil {
		return
	}
	for _, run := range h.Runs {
		otherPeriod := run.Period != "" && h.Lock(run) != held.Name()
		if otherPeriod && run.Outcome == jobstate.Running {
			r.Warn(fmt.Errorf("the run of %q for %s is still running on %s after %v, and this run overlaps it; use a schedule instead of a calendar period to prevent that",
				r.Job, lease.Printable(run.Period), lease.Printable(run.Host), run.Duration.Round(time.Second)))
			return
		}
	}
}
