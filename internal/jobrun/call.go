package jobrun

import (
	"context"
	"errors"
	"fmt"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
)

// Call runs a job that is a function, and releases held even if fn panics. It returns fn's error,
// joined with that of the release.
func (r *Run) Call(ctx context.Context, held *redlatch.Held, fn func(context.Context, *redlatch.Held) (string, error)) (value string, err error) {
	if err := r.Admit(ctx, held); err != nil {
		return "", err
	}
	work, cancel := held.ContextWith(ctx)
	result := Result{Outcome: jobstate.Failed, Reason: "the run panicked"}
	defer func() {
		cancel()
		released := r.Finish(held, result)
		if errors.Is(released, redlatch.ErrUnavailable) {
			released = fmt.Errorf("%w: %v", redlatch.ErrNotReleased, released) //nolint:errorlint // ErrUnavailable would suggest repeating the run
		}
		if released != nil && !errors.Is(err, released) {
			err = errors.Join(err, released)
		}
	}()
	if value, err = fn(work, held); err != nil {
		result.Reason = err.Error()
	} else {
		result = Result{Outcome: jobstate.Succeeded, Value: value}
	}
	return value, err
}
