package runner

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/internal/jobrun"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// ResignReason is the reason with which redlatch resign breaks a leader's lock. All releases use the
// same text, and a leader recognizes a resignation by it.
const ResignReason = "told to resign"

// toldToResign reports whether redlatch resign has ended the term of held, which may be nil.
func toldToResign(held *redlatch.Held) bool {
	if held == nil {
		return false
	}
	lost, ok := errors.AsType[*redlatch.LostError](context.Cause(held.Context()))
	return ok && lost.Loss.Why == lease.Broken && lost.Loss.Reason == ResignReason
}

// isResignCode reports whether an exit code means that a signal such as SIGINT terminated the
// command. That counts as a resignation, because the terminal sends Ctrl-C only to the command.
func isResignCode(code int) bool {
	return slices.ContainsFunc(process.ResignSignals, func(sig os.Signal) bool { return code == process.ExitCode(sig) })
}

// resigned reports whether a leader's command ended because of a resignation. err is why it was
// stopped, if it was.
func (s *supervisor) resigned(err error) bool {
	if err != nil {
		return toldToResign(s.held) && s.survival == "" // survivors run beside the next leader
	}
	return s.interrupt != nil || isResignCode(s.code)
}

// resultWithoutCommand returns the result of a term whose command did not run. err is why the term
// ended, or nil if a signal ended it.
func resultWithoutCommand(held *redlatch.Held, err error) jobrun.Result {
	if err == nil || toldToResign(held) {
		return jobrun.Result{Outcome: jobstate.Resigned}
	}
	f := diagnose.Explain(err)
	if f.Code == exit.Lost && !held.Valid() {
		return jobrun.Result{Outcome: jobstate.Lost, Reason: f.Message}
	}
	return jobrun.Result{Outcome: jobstate.Failed, Reason: f.Message}
}
