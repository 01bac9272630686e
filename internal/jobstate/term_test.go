package jobstate

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

const termProbation = 30 * time.Second

// startTerm starts a term, and returns the function that ends it.
func startTerm(t *testing.T, s *Store) (end func(Outcome)) {
	t.Helper()
	held := lock(t, s, "job", redlatch.Options{})
	r := s.StartTerm(t.Context(), "job", held, termProbation)
	return func(outcome Outcome) {
		t.Helper()
		wantErr(t, held.Unlock(), nil)
		wantErr(t, r.Finish(Result{Outcome: outcome}), nil)
	}
}

func runTerm(t *testing.T, s *Store, length time.Duration, outcome Outcome) {
	t.Helper()
	end := startTerm(t, s)
	time.Sleep(length)
	end(outcome)
}

func wantFailed(t *testing.T, s *Store, want bool, when string) {
	t.Helper()
	if got := history(t, s, "job").Failed(); got != want {
		t.Errorf("%s: Failed = %v, want %v", when, got, want)
	}
}

func TestHealthyTermClearsFailure(t *testing.T) {
	for crashedAfter, healthyAfter := range map[time.Duration]time.Duration{
		time.Second: termProbation, time.Minute: 2 * time.Minute, time.Hour: maxProbation,
	} {
		withStore(t, func(t *testing.T, s *Store) {
			t.Log("the first term crashes after", crashedAfter)
			runTerm(t, s, crashedAfter, Failed)
			runTerm(t, s, healthyAfter-time.Second, Resigned)
			wantFailed(t, s, true, "after an early resignation")

			end := startTerm(t, s)
			time.Sleep(healthyAfter - time.Second)
			wantFailed(t, s, true, "early in a term")
			time.Sleep(2 * time.Second)
			wantFailed(t, s, false, "during a healthy term")
			end(Resigned)
			wantFailed(t, s, false, "after a healthy term")

			runTerm(t, s, time.Second, Resigned)
			wantFailed(t, s, false, "after another early resignation")
			runTerm(t, s, time.Hour, Failed)
			wantFailed(t, s, true, "after a healthy term has crashed")
			runTerm(t, s, time.Second, Succeeded)
			wantFailed(t, s, false, "after the work is complete")
		})
	}
}

func TestOnlyTermsClearFailureWhileRunning(t *testing.T) {
	withStore(t, func(t *testing.T, s *Store) {
		runTerm(t, s, time.Second, Failed)
		r := s.Start(t.Context(), "job", lock(t, s, "job", redlatch.Options{}), Expectation{})
		time.Sleep(time.Hour)
		wantFailed(t, s, true, "during a long run")
		wantErr(t, r.Finish(Result{Outcome: Succeeded}), nil)
	})
}

func TestCandidateThatCannotStartIsReportedDuringHealthyTerm(t *testing.T) {
	withStore(t, func(t *testing.T, s *Store) {
		end := startTerm(t, s)
		time.Sleep(time.Hour)
		wantErr(t, s.Record(t.Context(), "job", Expectation{}, Run{Outcome: NotStarted}), nil)
		wantFailed(t, s, true, "just after the failure")
		time.Sleep(termProbation + time.Second)
		wantFailed(t, s, false, "after the probation")
		end(Resigned)
	})
}

func TestAbandonedTermIsFailure(t *testing.T) {
	withStore(t, func(t *testing.T, s *Store) {
		held := lock(t, s, "job", redlatch.Options{})
		s.StartTerm(t.Context(), "job", held, termProbation)
		time.Sleep(time.Hour)
		wantErr(t, held.Unlock(), nil)
		end := startTerm(t, s)
		time.Sleep(2 * startDelay)
		wantFailed(t, s, true, "early in the next term")
		time.Sleep(maxProbation)
		wantFailed(t, s, false, "during a healthy term")
		end(Resigned)
		wantFailed(t, s, false, "after a healthy term")
	})
}

// The kernel kills a whole container that runs out of memory, so no result is recorded.
func TestLoopOfAbandonedTermsStaysReported(t *testing.T) {
	withStore(t, func(t *testing.T, s *Store) {
		for i := range 3 {
			held := lock(t, s, "job", redlatch.Options{})
			s.StartTerm(t.Context(), "job", held, termProbation)
			time.Sleep(time.Minute)
			wantFailed(t, s, i > 0, "at the end of a term")
			wantErr(t, held.Unlock(), nil)
		}
		runTerm(t, s, time.Minute, Resigned)
		wantFailed(t, s, true, "after an early resignation")
	})
}

// One host crashes immediately and the other after three minutes.
func TestLoopOfUnequalTermsStaysReported(t *testing.T) {
	withStore(t, func(t *testing.T, s *Store) {
		runTerm(t, s, 3*time.Minute, Failed)
		runTerm(t, s, time.Second, Failed)
		end := startTerm(t, s)
		time.Sleep(3 * time.Minute)
		wantFailed(t, s, true, "when the next crash is due")
		time.Sleep(3*time.Minute + time.Second)
		wantFailed(t, s, false, "during a healthy term")
		end(Resigned)

		runTerm(t, s, time.Second, Failed)
		end = startTerm(t, s)
		time.Sleep(termProbation + time.Second)
		wantFailed(t, s, false, "when the long failure precedes a success")
		end(Resigned)
	})
}
