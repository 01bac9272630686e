package dashboard

import (
	"cmp"
	"slices"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/snapshot"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
)

func showJobs(p *page) {
	jobs := newList(p.query, p.Snapshot.Jobs, jobSearchText, []filter[snapshot.Job]{
		{Key: "failed", Label: "Failed", Tone: danger, match: func(j *snapshot.Job) bool { return j.Failed }},
		{Key: "late", Label: "Late", Tone: warning, match: func(j *snapshot.Job) bool { return j.Late }},
		{Key: "paused", Label: "Paused", Tone: neutral, match: func(j *snapshot.Job) bool { return j.Pause != nil }},
		{Key: "running", Label: "Running", Tone: info, match: isRunning},
	})
	if p.query.Get("sort") != "name" {
		slices.SortStableFunc(jobs.Rows, func(a, b *snapshot.Job) int {
			return cmp.Or(trueFirst(a.Failed, b.Failed), trueFirst(a.Late, b.Late), trueFirst(a.Long, b.Long))
		})
	}
	p.show("jobs.html", "Jobs", jobs.paginate())
}

// maxProblems is the number of jobs that the first page names.
const maxProblems = 5

// problems are the jobs that have failed or are late, and are not paused.
type problems struct {
	Count int
	First []*snapshot.Job
}

// Problems returns nil if no job needs attention.
func (p *page) Problems() *problems {
	var jobs []*snapshot.Job
	for i := range p.Snapshot.Jobs {
		j := &p.Snapshot.Jobs[i]
		failedUnpaused := j.Failed && j.Pause == nil
		if j.Late || failedUnpaused {
			jobs = append(jobs, j)
		}
	}
	if jobs == nil {
		return nil
	}
	return &problems{len(jobs), jobs[:min(len(jobs), maxProblems)]}
}

func failureText(r *snapshot.Run) string    { return view.FailureText(resultOf(r)) }
func failureSummary(r *snapshot.Run) string { return view.FailureSummary(resultOf(r)) }

// resultOf returns the fields of r that explain a failure.
func resultOf(r *snapshot.Run) *jobstate.Run {
	return &jobstate.Run{
		Outcome: jobstate.Outcome(r.Outcome), ExitCode: r.ExitCode, Reason: r.Reason, Output: r.Output, BackgroundStopped: r.BackgroundStopped,
	}
}

func isRunning(j *snapshot.Job) bool {
	return slices.ContainsFunc(j.Runs, func(r snapshot.Run) bool { return r.Running })
}

func hasPeriod(j *snapshot.Job) bool {
	return slices.ContainsFunc(j.Runs, func(r snapshot.Run) bool { return r.Period != "" })
}

func jobSearchText(j *snapshot.Job) []string {
	if len(j.Runs) == 0 {
		return []string{j.Name}
	}
	return []string{j.Name, j.Runs[0].Host}
}

func showJob(p *page) {
	if name, ok := p.require("name"); ok {
		p.show("job.html", name, p.Snapshot.Job(name))
	}
}

func runTone(r snapshot.Run) tone {
	switch {
	case r.Running:
		return info
	case r.Succeeded && !r.BackgroundStopped:
		return good
	}
	return danger
}

// coverage counts the recorded jobs that a pause matches.
type coverage struct{ Paused, Ignoring, Leaders int }

// Coverage exposes a mistyped pattern, and the jobs that its pause does not stop.
func (p *page) Coverage(pattern string) (c coverage) {
	pause := jobstate.Pause{Pattern: pattern}
	for i := range p.Snapshot.Jobs {
		switch j := &p.Snapshot.Jobs[i]; {
		case !pause.Matches(j.Name), p.HasLeader(j.Name):
			continue
		case j.IgnoredPause != nil:
			c.Ignoring++
		default:
			c.Paused++
		}
	}
	for i := range p.Snapshot.Locks {
		if l := &p.Snapshot.Locks[i]; l.Leader && pause.Matches(l.Name) {
			c.Leaders++
		}
	}
	return c
}

// HasLeader reports whether an election's leader holds the named lock. A pause does not stop it.
func (p *page) HasLeader(name string) bool {
	l := p.Snapshot.Lock(name)
	return l != nil && l.Leader
}

// ObeyPausesHint returns the remedy for a job that ignores its pause.
func (*page) ObeyPausesHint() string { return view.ObeyPausesHint }
