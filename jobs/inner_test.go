package jobs_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func TestOnlyOnceWarnsOfInnerErrDone(t *testing.T) {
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

		wantWarning := collectWarnings(t, &job)
		err := job.Do(t.Context(), redlatch.Options{}, func(context.Context, *redlatch.Held) error { return done })
		wantErr(t, err, done)
		wantWarning()

		job.Warn = func(error) {
			held, err := job.Locker.TryLock(t.Context(), job.Name, redlatch.Options{})
			wantErr(t, err, nil) // the warning follows the release
			wantErr(t, held.Unlock(), nil)
		}
		wantErr(t, run(job, done), done)

		wantWarning = collectWarnings(t, &job)
		wantErr(t, run(job, fmt.Errorf("greet: %w", done)), done)
		wantWarning(`job "nightly/report" failed with the ErrDone of job "welcome"`)

		wantErr(t, run(job, nil), nil)
		wantErr(t, run(job, nil), once.ErrDone)
		wantWarning()
	})
}
