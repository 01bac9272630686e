package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func TestOnlyOnceReplacesAnInnerErrDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, memstore.New())
		inner := job
		inner.Name = "welcome"
		run := func(job jobs.Job, result error) error {
			_, err := job.Once(t.Context(), once.Every(time.Hour), once.Options{}, func(context.Context, *redlatch.Held) (string, error) { return "", result })
			return err
		}
		wantErr(t, run(inner, nil), nil)
		done := run(inner, nil)
		wantErr(t, done, once.ErrDone)

		err := job.Do(t.Context(), redlatch.Options{}, func(context.Context, *redlatch.Held) error { return done })
		wantErr(t, err, done)
		if err := run(job, fmt.Errorf("greet: %w", done)); err == nil || errors.Is(err, once.ErrDone) {
			t.Errorf("the error is %v", err)
		}
		wantErr(t, run(job, nil), nil)
		wantErr(t, run(job, nil), once.ErrDone)
	})
}
