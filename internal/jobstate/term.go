package jobstate

import (
	"slices"
	"time"
)

// A term is the run of an election's leader. It can last for months, so it cannot wait for its end to
// clear an earlier failure. It does so when it has lasted long enough to be healthy.
//
// A resignation is stored with the outcome Succeeded, because older releases take any other outcome
// for a failure. It becomes the job's last success only if the term was healthy.

// Resigned is the outcome in the Result of a term that was asked to end.
const Resigned Outcome = "resigned"

// maxProbation is the longest time that a term must last to be healthy.
const maxProbation = 10 * time.Minute

// isHealthyTerm reports whether r is a term that has lasted long enough since failure, which may be
// nil. It must last twice as long as the failed run did. Otherwise each term of a command that always
// crashes after a minute would clear the alert.
func (r *Run) isHealthyTerm(failure *Run) bool {
	if r.probation == 0 {
		return false
	}
	lasted, required := r.Duration, r.probation
	if failure != nil {
		lasted = min(lasted, r.End().Sub(failure.End()))
		required = max(required, 2*failure.Duration)
	}
	return lasted >= min(required, maxProbation)
}

// hasHealthyLeader reports whether a running term has cleared the last failure.
func (h *History) hasHealthyLeader() bool {
	return slices.ContainsFunc(slices.Concat(h.Runs, h.open), func(r Run) bool {
		return r.Outcome == Running && r.isHealthyTerm(h.LastFailure)
	})
}

// endTerm converts the result of a term to its stored form. Only a resignation keeps its probation,
// because a command that completes its work has succeeded, however short its term was.
func (r *Run) endTerm() {
	if r.Outcome == Resigned {
		r.Outcome, r.BackgroundStopped = Succeeded, false
		return
	}
	r.probation = 0
}

// resigned reports whether r is a term that ended with a resignation.
func (r *Run) resigned() bool { return r.Outcome == Succeeded && r.probation != 0 }

// countsAsSuccess reports whether run may become the job's last success.
func (h *storedHistory) countsAsSuccess(run *Run) bool {
	if run.resigned() {
		return run.isHealthyTerm(h.Failure.run())
	}
	return run.Outcome == Succeeded
}
