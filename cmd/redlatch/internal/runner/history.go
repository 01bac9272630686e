package runner

import (
	"context"
	"fmt"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/jobrun"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/once"
)

// newRun returns the sequence of the job's run. A term of an election has no history.
func (r *job) newRun() *jobrun.Run {
	run := &jobrun.Run{
		Job: r.name, Pausable: true, History: r.o.history.Value && !r.candidate, Expect: jobstate.Expectation{Every: r.o.expect},
		Records: r.records, Warn: r.reportRecordError, RetryCheck: r.retryCheck, RetryRelease: r.retryRelease,
	}
	if r.period != nil {
		run.Job, run.Period = r.period.Key, boundedPeriod{&r.period.Run}
	}
	return run
}

// boundedPeriod limits the time to count an attempt, which the Locker would retry indefinitely.
type boundedPeriod struct{ *once.Run }

func (p boundedPeriod) Begin(ctx context.Context, held *redlatch.Held) error {
	ctx, cancel := context.WithTimeout(ctx, app.QueryTimeout)
	defer cancel()
	return p.Run.Begin(ctx, held)
}

// resultOf returns the result of a command that exited with code, or that err stopped.
func resultOf(code int, err error) jobrun.Result {
	result := jobrun.Result{Outcome: jobstate.Failed, ExitCode: code, Reason: fmt.Sprintf("exit code %d", code)}
	switch {
	case err != nil:
		f := diagnose.Explain(err)
		if result.Reason = f.Message; f.Kind == "lost" || f.Kind == "max_runtime" {
			result.Outcome = jobstate.Outcome(f.Kind)
		}
	case code == 0:
		return jobrun.Result{Outcome: jobstate.Succeeded}
	}
	return result
}

// reportRecordError reports a failure to read the pauses or write the history that does not fail
// the job. One that every run would repeat is shown only on a terminal or with -v, unless the user
// relies on an alert that cannot fire.
func (r *job) reportRecordError(err error) {
	switch message := diagnose.Explain(err).Message; {
	case !app.RecordsInaccessible(err), r.o.expect > 0:
		r.Warnf("%s", message)
	case r.terminal:
		r.Infof("%s", message)
	default:
		r.Debugf("%s", message)
	}
}

// resolveHistory decides whether runs are recorded. A configured history = false does not override
// an expectation, because that would silently disable an alert.
func (o *Options) resolveHistory(changed func(flag string) bool) error {
	switch disabled := changed("history") && !o.history.Value; {
	case disabled && changed("expect") && o.expect > 0:
		return exit.Usagef("--expect and --history=false are mutually exclusive")
	case o.expect > 0:
		o.history.Value = !disabled
	case !o.history.Changed:
		o.history.Value = o.HistoryByDefault
	}
	return nil
}

// expectValue is the value of --expect.
type expectValue struct{ flags.Duration }

func (v expectValue) Set(s string) error {
	if err := v.Duration.Set(s); err != nil {
		return err
	}
	if jobstate.CheckExpect(*v.Value) != nil {
		return fmt.Errorf("interval %s is out of range: use 1ms to %s", s, duration.Format(jobstate.MaxExpect))
	}
	return nil
}
