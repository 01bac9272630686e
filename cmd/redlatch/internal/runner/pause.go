package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

const (
	// kindPaused is the error kind and the outcome of a run that a pause skipped.
	kindPaused = "paused"

	// checkRetryDelay separates attempts to read the pauses during an outage.
	checkRetryDelay = 250 * time.Millisecond

	// partialOutageWait is how long a job waits for the pauses while its own lock is available.
	partialOutageWait = 5 * time.Second

	// resumePollInterval is how often a paused election candidate reads the pauses.
	resumePollInterval = 2 * time.Second
)

// jobName returns the name that pauses and history use.
func (r *job) jobName() string {
	if r.period != nil {
		return r.period.Name
	}
	return r.name
}

// acquireUnlessPaused acquires the lock and then checks for a pause, so that a pause also applies to
// runs that were already waiting.
func (r *job) acquireUnlessPaused() (*redlatch.Held, error) {
	for began := time.Now(); ; {
		held, err := r.acquire(time.Since(began))
		if err != nil {
			return nil, err
		}
		if err = r.checkPause(held, began); err == nil {
			return held, nil
		}
		if err := held.UnlockUnused(); err != nil { // the lease expires
			r.Debugf("could not release %s: %s", r.name, diagnose.Explain(err).Message)
		}
		// An outage that ends the lease does not end the wait for the store.
		if diagnose.Explain(err).Code != exit.Unavailable || !r.waitsForStore(began) {
			return nil, err
		}
	}
}

// waitsForStore reports whether --on-unavailable=wait is set and -w has not elapsed since began.
func (r *job) waitsForStore(began time.Time) bool {
	return r.o.OnUnavailable == UnavailableWait && (r.o.Wait <= 0 || time.Since(began) < r.o.Wait)
}

// checkPause returns an error if the command must not start under held, which was requested at began.
func (r *job) checkPause(held *redlatch.Held, began time.Time) error {
	ctx, stop := r.cancelOnSignal(held.Context())
	check, err := r.readPause(ctx, held, began)
	if interrupted := stop(); interrupted != nil {
		return interrupted
	}
	if check.Pause != nil {
		r.result.Pause = view.NewPause(check.Pause)
		return &exit.Error{
			Code: exit.Held, Kind: kindPaused, Message: r.jobName() + " is paused " + view.PauseText(check.Pause),
			Hint: "nothing was run; " + view.ResumeHint(check.Pause.Pattern),
		}
	}
	runsInOutage := r.o.OnUnavailable == UnavailableRun || r.o.OnUnavailable == UnavailableLocal
	switch lost, isLost := errors.AsType[*redlatch.LostError](context.Cause(held.Context())); {
	case isLost && (err == nil || lost.Loss.Why == lease.Broken):
		return &exit.Error{Code: exit.Lost, Kind: "lost", Message: "lost lock " + r.name + ": " + lost.Loss.String() + "; nothing was run"}
	case err != nil && (isLost || !runsInOutage):
		return r.storeFailure(diagnose.Explain(err))
	case err != nil:
		r.Warnf("%s; running anyway (--on-unavailable=%s)", diagnose.Explain(err).Message, r.o.OnUnavailable)
	case check.Ignored != nil:
		r.reportRecordError(check.Ignored)
	}
	return nil
}

// readPause retries an unavailable store for as long as an acquisition would.
//
// If only the pauses stay unavailable, it ignores them. Otherwise the loss of one shard of a cluster
// would stop the jobs on all the others.
func (r *job) readPause(ctx context.Context, held *redlatch.Held, began time.Time) (jobstate.Check, error) {
	first := time.Now()
	var partialSince time.Time // zero unless the lock was readable after the last failure
	for {
		check, err := r.records.CheckPause(ctx, r.jobName(), held)
		if err == nil {
			return check, nil
		}
		if ctx.Err() != nil {
			return check, exit.Unavailablef("cannot check whether %s is paused: no response before its lease ended", r.jobName())
		}
		retry := r.waitsForStore(began) || r.o.OnUnavailable != UnavailableWait && time.Since(first) < r.o.retryStart
		switch _, lockErr := r.inspect(); {
		case lockErr != nil && !retry:
			return check, err
		case lockErr != nil:
			partialSince = time.Time{}
		case partialSince.IsZero():
			partialSince = time.Now()
		case time.Since(partialSince) >= partialOutageWait:
			r.Warnf("%s; running anyway, because its lock is available", diagnose.Explain(err).Message)
			return check, nil
		}
		r.Debugf("%s; retrying", diagnose.Explain(err).Message)
		if !elapsed.Pause(ctx, checkRetryDelay) {
			return check, err
		}
	}
}

// awaitResume reports a pause and waits for its end. The candidate stays out of the election until
// then, so that observers do not see it as the leader.
func (e *election) awaitResume(paused *exit.Error) error {
	e.printResult(paused)
	e.Infof("%s; campaigning again when the pause ends", paused.Message)
	ctx, stop := e.cancelOnSignal(context.Background())
	for elapsed.Pause(ctx, resumePollInterval) {
		// The next campaign handles errors, and checks for a pause again.
		if rules, _ := e.records.Pauses(ctx); rules.Match(e.name) == nil {
			break
		}
	}
	return stop()
}

// cancelOnSignal returns a context that a fatal signal cancels. stop returns the error for that
// signal, if there was one.
func (r *job) cancelOnSignal(parent context.Context) (ctx context.Context, stop func() error) {
	ctx, cancel := context.WithCancel(parent)
	interrupted := make(chan error, 1)
	go func() {
		defer close(interrupted)
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case sig := <-r.signals:
				if slices.Contains(r.fatalSignals(), sig) {
					interrupted <- process.Interrupted(sig, "waiting")
					cancel()
				}
			}
		}
	}()
	return ctx, func() error {
		cancel()
		return <-interrupted
	}
}
