// Package jobs runs functions as jobs that operators can pause and monitor. A [Job] obeys
// "redlatch pause", and its runs appear in "redlatch history" and "redlatch serve".
//
// A job checks for a pause after it acquires its lock, in up to three calls to the store. A pause
// does not interrupt a run in progress. The result is recorded after the release, in about six
// calls; a failure to record it never fails the job.
//
// Each job name keeps up to 8 KB in the store for 90 days after its last run. Set NoHistory if the
// number of names is unbounded.
//
// Pauses and histories belong to a namespace. The command's "--namespace prod" corresponds to a
// Locker with the Prefix "prod/".
package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// Job describes a recurring task. Locker and Name are required. It is safe for concurrent use.
type Job struct {
	Locker *redlatch.Locker
	Name   string // of the job and its lock

	// Expect declares how often the job must succeed, up to 180 days. The job is reported as late
	// if its last success is older. 0 keeps the value that an earlier run declared, if any.
	Expect time.Duration

	// NoHistory makes the job obey pauses without recording its runs.
	NoHistory bool

	// Warn receives the errors that do not fail the job: a run was not recorded, or pauses were
	// ignored because the user may not read them or they are damaged. It is called before the
	// job's method returns. By default, the errors are logged with log/slog.
	Warn func(error)
}

// ErrPaused means that an operator has paused the job. See [PausedError].
var ErrPaused = errors.New("paused")

// PausedError describes the pause that kept a job from running. It matches ErrPaused.
type PausedError struct {
	Name    string // of the job
	Pattern string // the name or prefix that was paused
	By      string
	Reason  string
	Until   time.Time // on the store's clock
}

func (e *PausedError) Error() string {
	text := fmt.Sprintf("%q is paused until %s by %s", e.Name, e.Until.UTC().Format(time.RFC3339), lease.Printable(e.By))
	if e.Reason != "" {
		text += ": " + lease.Printable(e.Reason)
	}
	return text
}

func (e *PausedError) Is(target error) bool { return target == ErrPaused }

// Do is like [redlatch.Locker.Do], but records the run. If the job is paused when it acquires the
// lock, Do releases it without applying HoldAtLeast and returns ErrPaused. If the store does not
// respond to that check, Do returns ErrUnavailable. In both cases fn is not called.
func (j Job) Do(ctx context.Context, o redlatch.Options, fn func(ctx context.Context, held *redlatch.Held) error) error {
	return j.do(ctx, j.Locker.Lock, o, fn)
}

// TryDo is like [Job.Do], but returns ErrHeld or ErrSealed instead of waiting for the lock. Use it
// when several hosts run the same schedule.
func (j Job) TryDo(ctx context.Context, o redlatch.Options, fn func(ctx context.Context, held *redlatch.Held) error) error {
	return j.do(ctx, j.Locker.TryLock, o, fn)
}

type lockFunc func(context.Context, string, redlatch.Options) (*redlatch.Held, error)

func (j Job) do(ctx context.Context, lock lockFunc, o redlatch.Options, fn func(context.Context, *redlatch.Held) error) (err error) {
	r, err := j.newRun()
	if err != nil {
		return err
	}
	held, err := lock(ctx, j.Name, o)
	if err != nil {
		return err
	}
	defer func() { r.finish(ctx, err) }()
	if err := r.checkPause(ctx, held); err != nil {
		// A failed release is retried in the background.
		_ = held.UnlockUnused() // mutant: paused-run-not-sealed
		return err
	}
	work, cancel := held.ContextWith(ctx)
	defer func() {
		cancel()
		err = release(held, err)
	}()
	return r.call(ctx, held, func() error { return fn(work, held) })
}

// release unlocks held after a run, and adds a failure to the run's error.
func release(held *redlatch.Held, runErr error) error {
	err := held.Unlock()
	if err == nil || errors.Is(runErr, err) {
		return runErr
	}
	if errors.Is(err, redlatch.ErrUnavailable) {
		err = fmt.Errorf("%w: %v", redlatch.ErrNotReleased, err) //nolint:errorlint // ErrUnavailable would suggest repeating the run
	}
	return errors.Join(runErr, err)
}

// Once is like [once.Do], but obeys pauses and records the run as [Job.Do] does. A paused call uses
// neither the window nor one of its attempts. All windows share one history.
func (j Job) Once(ctx context.Context, w once.Window, o once.Options, fn func(ctx context.Context, held *redlatch.Held) (value string, err error)) (value string, err error) {
	r, err := j.newRun()
	if err != nil {
		return "", err
	}
	next := o.Check
	o.Check = func(ctx context.Context, held *redlatch.Held) error {
		if err := r.checkPause(ctx, held); err != nil || next == nil {
			return err
		}
		return next(ctx, held)
	}
	defer func() { r.finish(ctx, err) }()
	return once.Do(ctx, j.Locker, j.Name, w, o, func(work context.Context, held *redlatch.Held) (value string, err error) {
		err = r.call(ctx, held, func() error {
			value, err = fn(work, held)
			return err
		})
		return value, err
	})
}
