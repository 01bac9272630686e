package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// run is the state of one call to a Job's method.
type run struct {
	job       Job
	records   *jobstate.Store
	recorder  *jobstate.Recorder // nil unless the run has started and is recorded
	ignored   error              // why pauses were ignored
	succeeded bool               // the function returned nil
}

func (j Job) newRun() (*run, error) {
	switch {
	case j.Locker == nil:
		return nil, fmt.Errorf("%w: Job.Locker is nil", redlatch.ErrInvalid)
	case j.NoHistory && j.Expect != 0:
		return nil, fmt.Errorf("%w: Job.Expect is stored in the history, so it cannot be combined with NoHistory", redlatch.ErrInvalid)
	}
	if err := lease.CheckName(j.Name); err != nil {
		return nil, fmt.Errorf("%w: Job.Name: %w", redlatch.ErrInvalid, err)
	}
	if err := jobstate.CheckExpect(j.Expect); err != nil {
		return nil, err
	}
	return &run{job: j, records: jobstate.Of(j.Locker)}, nil
}

// checkPause returns an error if the job must not start.
func (r *run) checkPause(ctx context.Context, held *redlatch.Held) error {
	check, err := r.records.CheckPause(ctx, r.job.Name, held)
	r.ignored = check.Ignored
	switch p := check.Pause; {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return err
	case p != nil:
		return &PausedError{Name: r.job.Name, Pattern: p.Pattern, By: p.By, Reason: p.Reason, Until: p.Until}
	case held.Context().Err() != nil: // the check outlasted the hold // mutant: lost-during-pause-check
		return context.Cause(held.Context())
	}
	return nil
}

// call starts the run and calls fn.
func (r *run) call(ctx context.Context, held *redlatch.Held, fn func() error) error {
	if !r.job.NoHistory {
		r.recorder = r.records.Start(ctx, r.job.Name, held, jobstate.Expectation{Every: r.job.Expect})
	}
	err := fn()
	r.succeeded = err == nil
	return err
}

// finish records the result and reports warnings. It runs after the release, even after a panic.
func (r *run) finish(ctx context.Context, err error) {
	outcome := jobstate.Failed
	switch {
	case errors.Is(err, redlatch.ErrLost):
		outcome = jobstate.Lost
	case r.succeeded:
		outcome = jobstate.Succeeded
	}
	for _, warning := range []error{r.ignored, r.recorder.Finish(jobstate.Result{Outcome: outcome})} {
		switch {
		case warning == nil:
		case r.job.Warn != nil:
			r.job.Warn(warning)
		default:
			slog.WarnContext(ctx, "redlatch: cannot access job records", "job", r.job.Name, "error", warning)
		}
	}
}
