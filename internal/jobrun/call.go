package jobrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
)

// parentsKey is the key under which a job's context carries its [Run.Lineage].
type parentsKey struct{}

// ParentsOf returns the Parents of a job that is requested with ctx.
func ParentsOf(ctx context.Context) []Parent {
	parents, _ := ctx.Value(parentsKey{}).([]Parent)
	return parents
}

// Call runs a job that is a function, and releases held even if fn panics. It returns fn's error,
// joined with that of the release.
func (r *Run) Call(ctx context.Context, held *redlatch.Held, fn func(context.Context, *redlatch.Held) (string, error)) (value string, err error) {
	if err := r.Admit(ctx, held); err != nil {
		return "", err
	}
	work, cancel := held.ContextWith(ctx)
	if r.Pausable {
		work = context.WithValue(work, parentsKey{}, r.Lineage(held))
	}
	if at := r.ScheduledTime(); !at.IsZero() {
		work = context.WithValue(work, scheduledTimeKey{}, at)
	}
	result := Result{Outcome: jobstate.Failed, Reason: "the goroutine exited"}
	defer func() {
		cancel()
		if p := recover(); p != nil {
			result.Reason = fmt.Sprint("panic: ", p)
			defer panic(p)
		}
		released := r.Finish(held, result)
		if errors.Is(released, redlatch.ErrUnavailable) {
			released = fmt.Errorf("%w: %v", redlatch.ErrNotReleased, released) //nolint:errorlint // ErrUnavailable would suggest repeating the run
		}
		if released != nil && !errors.Is(err, released) {
			err = errors.Join(err, released)
		}
	}()
	r.called = true
	value, err = fn(work, held)
	switch {
	case err == nil:
		result = Result{Outcome: jobstate.Succeeded, Value: value}
	case errors.Is(ctx.Err(), context.Canceled):
		result.Outcome = jobstate.Interrupted
		fallthrough
	default:
		result.Reason = cmp.Or(err.Error(), "the job failed")
	}
	return value, err
}

// WarnOfInnerJob warns if the ErrDone that Call has returned can be mistaken for the job's own.
func (r *Run) WarnOfInnerJob(inner string) {
	if r.called && r.Period != nil {
		r.Warn(fmt.Errorf("job %q failed with the ErrDone of job %q: handle that error where the inner job is called", r.Job, inner))
	}
}
