package jobs_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/internal/register"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

var (
	errJob    = errors.New("the job failed")
	errDenied = &driver.Fault{Kind: driver.Denied, Err: errors.New("no permission")}
)

func succeed(context.Context, *redlatch.Held) error { return nil }

func hang(ctx context.Context, _ hookstore.Call) error {
	<-ctx.Done()
	return ctx.Err()
}

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("error %v, want %v", got, want)
	}
}

// newJob returns a job that fails the test if it warns.
func newJob(t *testing.T, store driver.Store) jobs.Job {
	locks, err := redlatch.New(store, redlatch.Config{Prefix: "prod/", MaxWaiters: 1})
	wantErr(t, err, nil)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return jobs.Job{Locker: locks, Name: "nightly/report", Warn: func(err error) { t.Errorf("warning: %v", err) }}
}

// hookRecords intercepts the calls for the records that begin with prefix.
func hookRecords(store driver.Store, prefix string, hook hookstore.Hook) driver.Store {
	return hookstore.New(store, func(ctx context.Context, c hookstore.Call) error {
		if strings.Contains(c.Name, jobstate.Root+prefix) {
			return hook(ctx, c)
		}
		return c.Send()
	})
}

func pause(t *testing.T, job jobs.Job) {
	t.Helper()
	_, err := jobstate.Of(job.Locker).Pause(t.Context(), "nightly/", time.Minute, "ops", "upgrade")
	wantErr(t, err, nil)
}

func wantOutcomes(t *testing.T, job jobs.Job, want ...jobstate.Outcome) {
	t.Helper()
	h, err := jobstate.Of(job.Locker).History(t.Context(), job.Name)
	wantErr(t, err, nil)
	var got []jobstate.Outcome
	for i := 0; h != nil && i < len(h.Runs); i++ {
		got = append(got, h.Runs[i].Outcome)
	}
	if !slices.Equal(got, want) {
		t.Errorf("outcomes %v, want %v", got, want)
	}
}

type (
	jobFunc = func(context.Context, *redlatch.Held) error
	method  func(jobs.Job, jobFunc) error
)

// eachMethod runs test in virtual time for each way to run a job. One run blocks the next for at
// least an hour.
func eachMethod(t *testing.T, test func(t *testing.T, run method)) {
	ctx, o := context.Background(), redlatch.Options{HoldAtLeast: time.Hour, MaxWait: time.Minute}
	for name, run := range map[string]method{
		"Do":    func(j jobs.Job, fn jobFunc) error { return j.Do(ctx, o, fn) },
		"TryDo": func(j jobs.Job, fn jobFunc) error { return j.TryDo(ctx, o, fn) },
		"Once": func(j jobs.Job, fn jobFunc) error {
			_, err := j.Once(ctx, once.Per(once.Day, nil), once.Options{Attempts: 1, KeepFailed: true},
				func(ctx context.Context, h *redlatch.Held) (string, error) { return "", fn(ctx, h) })
			return err
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, run) }) })
	}
}

func mustNotRun(t *testing.T) jobFunc {
	return func(context.Context, *redlatch.Held) error {
		t.Error("the job ran")
		return nil
	}
}

func TestPausedRunDoesNotCount(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		job := newJob(t, memstore.New())
		pause(t, job)
		err := run(job, mustNotRun(t))
		wantErr(t, err, jobs.ErrPaused)
		if want := `"nightly/report" is paused until 2000-01-01T00:01:00Z by ops: upgrade`; err.Error() != want {
			t.Errorf("error %q, want %q", err, want)
		}
		time.Sleep(time.Minute)
		wantErr(t, run(job, succeed), nil)
		if run(job, mustNotRun(t)) == nil {
			t.Error("a skipped run returned no error")
		}
		wantOutcomes(t, job, jobstate.Succeeded)
	})
}

func TestPauseStopsWaiterButNotHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job, waiter := newJob(t, memstore.New()), make(chan error)
		wantErr(t, job.Do(t.Context(), redlatch.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
			go func() { waiter <- job.Do(t.Context(), redlatch.Options{}, mustNotRun(t)) }()
			synctest.Wait()
			pause(t, job)
			return ctx.Err()
		}), nil)
		wantErr(t, <-waiter, jobs.ErrPaused)
	})
}

func TestOutcomesAreRecorded(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		job := newJob(t, memstore.New())
		wantErr(t, run(job, func(context.Context, *redlatch.Held) error {
			time.Sleep(2 * time.Second)
			wantOutcomes(t, job, jobstate.Running)
			return errJob
		}), errJob)
		time.Sleep(24 * time.Hour)
		wantErr(t, run(job, func(ctx context.Context, held *redlatch.Held) error {
			_, err := job.Locker.Break(ctx, held.Name(), redlatch.BreakOptions{Fence: held.Fence(), Now: true})
			return err
		}), redlatch.ErrLost)
		time.Sleep(24 * time.Hour)
		func() {
			defer func() { wantErr(t, recover().(error), errJob) }()
			_ = run(job, func(context.Context, *redlatch.Held) error { panic(errJob) })
		}()
		time.Sleep(24 * time.Hour)
		wantErr(t, run(job, succeed), nil)
		wantOutcomes(t, job, jobstate.Succeeded, jobstate.Failed, jobstate.Lost, jobstate.Failed)
	})
}

func TestCanceledRunIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, memstore.New())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantErr(t, job.Do(ctx, redlatch.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
			<-ctx.Done()
			return ctx.Err()
		}), context.DeadlineExceeded)
		wantOutcomes(t, job, jobstate.Failed)
	})
}

func TestFailedHistoryWriteOnlyWarns(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		job := newJob(t, hookRecords(memstore.New(), "runs", hang))
		var warning error
		job.Warn = func(err error) { warning = err }
		start := time.Now()
		wantErr(t, run(job, func(context.Context, *redlatch.Held) error { time.Sleep(2 * time.Second); return nil }), nil)
		wantErr(t, warning, redlatch.ErrUnavailable)
		if took := time.Since(start); took > 12*time.Second {
			t.Errorf("a job of 2s took %v", took)
		}
	})
}

func TestUnavailablePauseTableStopsJob(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		store := memstore.New()
		err := run(newJob(t, hookRecords(store, "pause", hang)), mustNotRun(t))
		wantErr(t, err, redlatch.ErrUnavailable)
		if errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v matches DeadlineExceeded, but the caller has no deadline", err)
		}
		wantErr(t, run(newJob(t, store), succeed), nil)
	})
}

func TestUnusablePauseTableOnlyWarns(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		damaged := memstore.New()
		wantErr(t, register.Create(t.Context(), damaged, "prod/~redlatch/pause.0", "junk", time.Hour), nil)
		denied := hookRecords(memstore.New(), "", func(context.Context, hookstore.Call) error { return errDenied })
		for want, store := range map[error]driver.Store{jobstate.ErrFormat: damaged, redlatch.ErrDenied: denied} {
			var warning error
			job := newJob(t, store)
			job.Warn = func(err error) { warning = err }
			wantErr(t, run(job, succeed), nil)
			wantErr(t, warning, want)
		}
	})
}

func TestJobDoesNotStartAfterLossDuringPauseCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, hookRecords(memstore.New(), "pause", func(_ context.Context, c hookstore.Call) error {
			time.Sleep(time.Second)
			return c.Send()
		}))
		wantErr(t, job.Do(t.Context(), redlatch.Options{TTL: time.Second, NoRenew: true}, mustNotRun(t)), redlatch.ErrLost)
	})
}

func TestFailedReleaseDoesNotSuggestRepeating(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		var ran atomic.Bool
		job := newJob(t, hookstore.New(memstore.New(), func(ctx context.Context, c hookstore.Call) error {
			if ran.Load() && !jobstate.IsRecord(c.Name) {
				return hang(ctx, c)
			}
			return c.Send()
		}))
		err := run(job, func(context.Context, *redlatch.Held) error { ran.Store(true); return nil })
		if !errors.Is(err, redlatch.ErrNotReleased) || errors.Is(err, redlatch.ErrUnavailable) {
			t.Errorf("error %v, want only ErrNotReleased", err)
		}
		ran.Store(false)
		wantOutcomes(t, job, jobstate.Succeeded)
	})
}

func TestStoreCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls []string
		job := newJob(t, hookstore.New(memstore.New(), func(_ context.Context, c hookstore.Call) error {
			calls = append(calls, c.Method)
			return c.Send()
		}))
		expect := func(err error, want string) {
			t.Helper()
			if got := strings.Join(calls, " "); err != nil || got != want {
				t.Errorf("calls %q and error %v, want %q", got, err, want)
			}
			calls = nil
		}
		ctx, o := t.Context(), redlatch.Options{}
		expect(job.Locker.Do(ctx, "a", o, succeed), "Join Leave")
		_, err := once.Do(ctx, job.Locker, "b", once.Every(time.Hour), once.Options{}, func(context.Context, *redlatch.Held) (string, error) { return "", nil })
		expect(err, "Join Leave")
		work := func(context.Context, *redlatch.Held) error {
			synctest.Wait() // the history is read during the run
			return nil
		}
		const checked, recorded = "Join Inspect Inspect Inspect", " Leave Join Inspect Leave"
		expect(job.Do(ctx, o, work), checked+" Inspect Inspect Inspect"+recorded)
		expect(job.Do(ctx, o, work), checked+" Inspect Inspect"+recorded)
		expect(job.Do(ctx, o, work), checked+" Inspect Inspect Leave"+recorded)
		job.NoHistory = true
		expect(job.Do(ctx, o, work), checked+" Leave")
	})
}

func TestOnceKeepsCallersCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, memstore.New())
		run := func(check jobFunc) (string, error) {
			return job.Once(t.Context(), once.Every(time.Hour), once.Options{Check: check, Attempts: 1},
				func(context.Context, *redlatch.Held) (string, error) { return "result", nil })
		}
		_, err := run(func(context.Context, *redlatch.Held) error { return errJob })
		wantErr(t, err, errJob)
		func() {
			defer func() { wantErr(t, recover().(error), errJob) }()
			_, _ = run(func(context.Context, *redlatch.Held) error { panic(errJob) })
		}()
		if value, err := run(succeed); value != "result" || err != nil {
			t.Errorf("Once = %q, %v", value, err)
		}
		wantOutcomes(t, job, jobstate.Succeeded)
	})
}

func TestInvalidJobIsRejected(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		locks := newJob(t, memstore.New()).Locker
		for _, job := range []jobs.Job{
			{Name: "a"},
			{Locker: locks},
			{Locker: locks, Name: "a/"},
			{Locker: locks, Name: "a", Expect: 25},
			{Locker: locks, Name: "a", Expect: jobstate.MaxExpect + 1},
			{Locker: locks, Name: "a", Expect: time.Hour, NoHistory: true},
		} {
			wantErr(t, run(job, mustNotRun(t)), redlatch.ErrInvalid)
		}
	})
}

func lastRun(t *testing.T, job jobs.Job) jobstate.Run {
	t.Helper()
	h, err := jobstate.Of(job.Locker).History(t.Context(), job.Name)
	wantErr(t, err, nil)
	return h.Runs[0]
}

func TestFailureRecordsItsReason(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		for want, fn := range map[string]jobFunc{
			"the job failed":        func(context.Context, *redlatch.Held) error { return errJob },
			"panic: the job failed": func(context.Context, *redlatch.Held) error { panic(errJob) },
			// The loss of another lock is an ordinary error.
			redlatch.ErrLost.Error(): func(context.Context, *redlatch.Held) error { return redlatch.ErrLost },
		} {
			job := newJob(t, memstore.New())
			job.KeepError = true
			func() {
				defer func() { _ = recover() }()
				_ = run(job, fn)
			}()
			if r := lastRun(t, job); r.Outcome != jobstate.Failed || r.Reason != want {
				t.Errorf("run = %+v, want a failure with the reason %q", r, want)
			}
		}
	})
}

func TestInterruptedRunIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, memstore.New())
		ctx, cancel := context.WithCancel(t.Context())
		wantErr(t, job.Do(ctx, redlatch.Options{}, func(context.Context, *redlatch.Held) error { cancel(); return ctx.Err() }), context.Canceled)
		wantOutcomes(t, job, jobstate.Interrupted)
	})
}

func TestPausedJobDoesNotWait(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			job, start := newJob(t, memstore.New()), time.Now()
			_, err := job.Locker.Lock(t.Context(), job.Name, redlatch.Options{MaxHold: time.Hour})
			wantErr(t, err, nil)
			pause(t, job)
			wantErr(t, job.Do(t.Context(), redlatch.Options{MaxWait: wait}, mustNotRun(t)), jobs.ErrPaused)
			_, err = job.Once(t.Context(), once.Every(time.Hour), once.Options{Wait: true}, nil)
			wantErr(t, err, jobs.ErrPaused)
			if took := time.Since(start); took > time.Second {
				t.Errorf("waited for %v", took)
			}
		})
	}
}

func TestPauseDoesNotStopStepsOfARunningJob(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		job := newJob(t, memstore.New())
		step, o := job, redlatch.Options{}
		step.Name = "nightly/step"
		var ended context.Context
		wantErr(t, run(job, func(ctx context.Context, _ *redlatch.Held) error {
			time.Sleep(time.Second)
			pause(t, job)
			wantErr(t, step.Do(ctx, o, succeed), nil)
			wantErr(t, step.Do(t.Context(), o, mustNotRun(t)), jobs.ErrPaused)
			ended = context.WithoutCancel(ctx) //nolint:fatcontext // the test uses it after the run

			_, err := jobstate.Of(job.Locker).Pause(ctx, "nightly/other", time.Minute, "ops", "")
			other := jobs.Job{Locker: job.Locker, Name: "nightly/other"}
			wantErr(t, other.Do(ctx, o, mustNotRun(t)), jobs.ErrPaused)
			return err
		}), nil)
		wantErr(t, step.Do(ended, o, mustNotRun(t)), jobs.ErrPaused)
	})
}

func TestSkippedRunMovesTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJob(t, memstore.New())
		job.Expect = 25 * time.Hour
		wantErr(t, job.Do(t.Context(), redlatch.Options{}, succeed), nil)
		time.Sleep(24 * time.Hour)
		pause(t, job)
		wantErr(t, job.Do(t.Context(), redlatch.Options{}, mustNotRun(t)), jobs.ErrPaused)
		time.Sleep(2 * time.Hour)
		if h, err := jobstate.Of(job.Locker).History(t.Context(), job.Name); err != nil || h.Late() {
			t.Errorf("the job is late after a planned gap (%v)", err)
		}
	})
}

// Permissions that cover a job's name can include its history, but not the pauses.
func TestJobThatMayNotReadPausesIsNotReportedAsPaused(t *testing.T) {
	eachMethod(t, func(t *testing.T, run method) {
		store := memstore.New()
		operator := newJob(t, store)
		pause(t, operator)
		job := newJob(t, hookRecords(store, "pause", func(context.Context, hookstore.Call) error { return errDenied }))
		job.Warn = func(err error) { wantErr(t, err, redlatch.ErrDenied) }
		wantErr(t, run(job, succeed), nil)
		effects, err := jobstate.Of(operator.Locker).Effects(t.Context(), jobstate.Pauses{{Pattern: job.Name}}, []string{job.Name})
		if effect := effects[job.Name]; err != nil || effect.Pause != nil || effect.Ignored == nil {
			t.Errorf("effect %+v, error %v", effect, err)
		}
	})
}
