package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// release releases the lock and reports whether it had been lost. Other failures are only warnings,
// because the command has already done its work.
//
// If done is not nil, it is stored for the rest of the period.
func (r *job) release(held *redlatch.Held, done *once.Done) *redlatch.LostError {
	if held == nil {
		return nil
	}
	err := r.unlock(held, done)
	lost, isLost := errors.AsType[*redlatch.LostError](err)
	late := isLost && lost.Loss.Why == lease.Unsealed // the lease expired after the command exited
	switch {
	case err == nil:
	case done != nil && driver.Done(err):
		r.Warnf("%s %s, but a failover may lose the record: %s", r.period.DisplayName(), outcomeText(done), diagnose.Explain(err).Message)
	case done != nil && (late || errors.Is(err, redlatch.ErrUnavailable)):
		r.Warnf("%s %s, but the result was NOT RECORDED: %s; the job may run again", r.period.DisplayName(), outcomeText(done), diagnose.Explain(err).Message)
	case late:
		r.Warnf("%s became free earlier than requested: %s", r.name, lost.Loss.String())
	case isLost:
		return lost
	case errors.Is(err, redlatch.ErrUnavailable):
		r.Warnf("could not release %s: %s; its lease expires in %s", r.name, diagnose.Explain(err).Message, duration.Format(time.Until(held.Until())))
	default:
		r.Warnf("could not release %s: %s", r.name, diagnose.Explain(err).Message)
	}
	return nil
}

func outcomeText(d *once.Done) string {
	if d.Failed {
		return "failed"
	}
	return "completed"
}

// unlock releases the lock. With a record to store, it retries until the lease expires, so that a
// brief outage does not cause the job to run again.
func (r *job) unlock(held *redlatch.Held, done *once.Done) error {
	if done == nil {
		return held.Unlock()
	}
	reported := false
	var recorded error // set if the record was stored on too few servers
	for {
		err := once.Keep(held, r.period.Window, *done, r.period.Now)
		switch {
		case driver.Done(err):
			recorded = err
		case recorded != nil && errors.Is(err, redlatch.ErrUnavailable) && !errors.Is(err, redlatch.ErrLost):
			err = recorded // a later timeout does not undo the write
		}
		left := time.Until(held.Until())
		if !errors.Is(err, redlatch.ErrUnavailable) || errors.Is(err, redlatch.ErrLost) || left <= 0 {
			return err
		}
		if !reported {
			reported = true
			r.Infof("%s %s; trying for %s to record the result: %s", r.period.DisplayName(), outcomeText(done), duration.Format(left), diagnose.Explain(err).Message)
		}
		select {
		case <-time.After(min(left, time.Second)):
		case sig := <-r.signals:
			if slices.Contains(process.FatalSignals, sig) {
				return err
			}
		}
	}
}

// recordFailure records a failed run for once --status. The record does not affect whether the job
// runs again, so an error here does not change the exit code.
func (r *job) recordFailure(held *redlatch.Held, began time.Time, code int, stopped error) {
	if r.period == nil || held == nil || held.Degraded() != nil || r.outage {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), app.QueryTimeout)
	defer cancel()
	run := once.Record(held, began, "", cmp.Or(stopped, fmt.Errorf("exit code %d", code)))
	if err := r.period.SaveFailure(ctx, r.locks, run, r.o.TTL); err != nil {
		r.Debugf("cannot record the failure of %s: %s", r.period.DisplayName(), diagnose.Explain(err).Message)
	}
}
