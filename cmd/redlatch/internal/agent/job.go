package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/jobs"
)

// jobRecords is the part of a hold that opts in to pauses and history.
type jobRecords struct {
	pausable, history bool
	expect            time.Duration
	recorder          *jobstate.Recorder // nil unless a run is being recorded
}

func (j *jobRecords) configure(f *lockFields, d Defaults) error {
	j.pausable, j.expect = f.Pausable, f.Expect.or(d.Expect)
	j.history = f.Expect.Duration > 0 || valueOr(f.History, d.History || j.expect > 0)
	return jobstate.CheckExpect(j.expect)
}

// checkPause returns an error if the job is paused or the store does not respond.
func (s *session) checkPause(ctx context.Context, job string, held *redlatch.Held) error {
	check, err := s.records.CheckPause(ctx, job, held)
	if check.Ignored != nil {
		s.warnOf(fmt.Errorf("%q runs without checking for a pause: %w", job, check.Ignored))
	}
	if p := check.Pause; p != nil {
		return &jobs.PausedError{Name: job, Pattern: p.Pattern, By: p.By, Reason: p.Reason, Until: p.Until}
	}
	return err
}

// warnOf reports an error, if any, that must not fail the job.
func (s *session) warnOf(err error) {
	if err != nil {
		s.agent.Warn(err.Error())
	}
}
