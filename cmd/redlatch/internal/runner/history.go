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
	"github.com/redlatch/redlatch/internal/jobstate"
)

// runRecorded is like runAndRelease, but also adds the run to the job's history, if it has one.
func (r *job) runRecorded(held *redlatch.Held) error {
	if !r.o.history.Value {
		return r.runAndRelease(held)
	}
	recorder := r.records.Start(context.Background(), r.jobName(), held, jobstate.Expectation{Every: r.o.expect})
	err := r.runAndRelease(held)
	code := 0
	if r.result.ExitCode != nil {
		code = *r.result.ExitCode
	}
	switch err := recorder.Finish(jobstate.Result{Outcome: historyOutcome(code, err), ExitCode: code}); {
	case err == nil:
	case r.o.expect > 0: // the user relies on an alert that cannot fire
		r.Warnf("%s", diagnose.Explain(err).Message)
	default:
		r.reportRecordError(err)
	}
	return err
}

func historyOutcome(code int, err error) jobstate.Outcome {
	if err != nil {
		if kind := diagnose.Explain(err).Kind; kind == "lost" || kind == "max_runtime" {
			return jobstate.Outcome(kind)
		}
	}
	if err != nil || code != 0 {
		return jobstate.Failed
	}
	return jobstate.Succeeded
}

// reportRecordError reports a failure to read the pauses or write the history that does not fail
// the job. One that every run would repeat is shown only on a terminal or with -v.
func (r *job) reportRecordError(err error) {
	switch message := diagnose.Explain(err).Message; {
	case !app.RecordsInaccessible(err):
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
