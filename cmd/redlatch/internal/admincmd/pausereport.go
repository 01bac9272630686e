package admincmd

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/config"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// These limit the length of a pauseReport's messages.
const (
	maxNamesShown  = 20
	maxMissesShown = 5
)

// A pauseReport is what a new pause does to the jobs that have a history or a lock in use.
type pauseReport struct {
	paused   []string
	assumed  []string // those of paused that have no history
	ignoring []string // they do not check for pauses
	misses   []miss
	running  []inventory.Lock
	err      error // why the other fields may be incomplete
}

func newPauseReport(ctx context.Context, locks *redlatch.Locker, pattern string) *pauseReport {
	rule, records := jobstate.Pause{Pattern: pattern}, jobstate.Of(locks)
	recorded, jobsErr := records.Jobs(ctx, rule.Prefix())
	effects, effectsErr := records.Effects(ctx, jobstate.Pauses{rule}, recorded)
	inUse, running, locksErr := findLocks(ctx, locks, rule)
	r := &pauseReport{running: running, err: cmp.Or(jobsErr, effectsErr, locksErr)}
	for _, job := range slices.Compact(slices.Sorted(slices.Values(append(recorded, inUse...)))) {
		switch effect, isRecorded := effects[job]; {
		case !rule.Matches(job):
			continue
		case effect.Ignored != nil:
			r.ignoring = append(r.ignoring, job)
		case isRecorded:
			r.paused = append(r.paused, job)
		default:
			r.assumed = append(r.assumed, job)
		}
	}
	// The search lists the whole store, so it is omitted if histories account for every match.
	if !r.matchesAnyJob() || len(r.assumed) > 0 || pattern == jobstate.AllJobs {
		r.findMisses(ctx, locks, pattern)
	}
	r.paused = slices.Sorted(slices.Values(append(r.paused, r.assumed...)))
	return r
}

func (r *pauseReport) matchesAnyJob() bool { return len(r.paused)+len(r.assumed)+len(r.ignoring) > 0 }

// findMisses sets r.misses, and removes the jobs of other namespaces from r.assumed.
func (r *pauseReport) findMisses(ctx context.Context, locks *redlatch.Locker, pattern string) {
	directory, err := jobstate.Of(locks).Directory(ctx)
	if !app.RecordsInaccessible(err) { // a user may be restricted to one namespace
		r.err = cmp.Or(r.err, err)
	}
	_, prefix := locks.Store()
	finder := newMissFinder(directory, pauseTarget{prefix: prefix, pattern: pattern})
	r.assumed = slices.DeleteFunc(r.assumed, func(job string) bool {
		recordedMeanwhile := directory.Jobs[jobstate.Location{Prefix: prefix, Job: job}]
		return finder.isRecorded(prefix+job) && !recordedMeanwhile
	})
	r.misses = finder.byListedName()
	if len(r.misses) == 0 && !r.matchesAnyJob() && pattern != jobstate.AllJobs {
		r.misses = finder.bySimilarName()
	}
}

// print describes the report. The jobs that the pause does not stop are printed even with -q or
// --json. pauseFlags are the flags of the commands that it suggests.
func (r *pauseReport) print(a *app.App, pauseFlags []string) {
	if len(r.paused) > 0 {
		a.Infof("it matches %s: %s", view.Count(len(r.paused), "known job"), namesText(r.paused))
	}
	if len(r.assumed) > 0 {
		a.Infof("%s", assumedText(r.assumed...))
	}
	r.printRunning(a)
	if len(r.ignoring) > 0 {
		a.Warnf("warning: %s", ignoringText(r.ignoring...))
	}
	for _, m := range r.misses[:min(len(r.misses), maxMissesShown)] {
		a.Warnf("warning: %s", m.text(a, pauseFlags))
	}
	if more := len(r.misses) - maxMissesShown; more > 0 {
		a.Warnf("warning: omitted %s", view.Count(more, "similar warning"))
	}
	if r.err != nil && !a.JSON {
		a.Warnf("cannot list all matching jobs: %s", diagnose.Explain(r.err).Message)
	} else if !r.matchesAnyJob() && len(r.misses) == 0 {
		a.Infof("warning: no known job matches; check the name and --namespace, and end a prefix with / (idle jobs without history are unknown)")
	}
}

// printRunning lists each run once, although a scheduled run holds both NAME and NAME@PERIOD.
func (r *pauseReport) printRunning(a *app.App) {
	listed := make(map[string]bool)
	for _, l := range r.running { // NAME precedes its periods
		if job := jobName(l); listed[job] && l.IsScheduled(job) {
			continue
		}
		listed[l.Name] = true
		a.Infof("still running: %s, %s%s", lease.Printable(l.Name), view.BusyText(&l.Queue), resignAdvice(a, l.Name, &l.Queue))
	}
}

// text describes a miss, and suggests a pause with the given flags.
func (m miss) text(a *app.App, pauseFlags []string) string {
	namespace, hasNamespace := strings.CutSuffix(m.target.prefix, "/")
	job, where := lease.Printable(m.job.Job), "has no namespace"
	if hasNamespace {
		where = "is in the namespace " + lease.Printable(namespace)
	} else if namespace != "" {
		return "the pause does NOT stop " + job + "; to make it pausable, end its Go program's prefix " + lease.Printable(namespace) + " with /"
	}
	text := "the pause does NOT stop " + job
	switch {
	case namespace == a.Namespace():
		text += "; if you meant that job, "
	case m.recorded:
		text += ", which " + where + "; "
	default:
		text += " if that job " + where + "; in that case, "
	}
	if setting := a.Settings.Values[config.KeyNamespace]; !hasNamespace && a.Settings.Global(config.KeyNamespace) != "" {
		text += "remove the namespace from " + setting.Origin + ", and " // no flag can override it with none
	}
	scope := a.Scope()
	scope.Namespace = namespace
	return text + "run " + scope.PatternCommand("pause", m.target.pattern, pauseFlags...)
}

// ignoredText explains why the pause e.Ignored does not stop a job.
func ignoredText(a *app.App, job string, e jobstate.Effect) string {
	if e.Elsewhere == nil {
		return ignoringText(job)
	}
	m := miss{target: pauseTarget{prefix: e.Elsewhere.Prefix, pattern: e.Elsewhere.Job}, job: *e.Elsewhere, recorded: true}
	same := pauseOptions{length: e.Ignored.Until.Sub(e.Ignored.Since), reason: e.Ignored.Reason}
	return m.text(a, same.flags())
}

func ignoringText(jobs ...string) string {
	return "the pause does NOT stop or silence " + namesText(jobs) + ", whose last run did not check for pauses; " + view.ObeyPausesHint
}

func assumedText(jobs ...string) string {
	return "no history confirms that the pause stops " + namesText(jobs) + "; a job must use the same --namespace, and in Python pause=True"
}

func namesText(names []string) string {
	text := strings.Join(names[:min(len(names), maxNamesShown)], ", ")
	if len(names) > maxNamesShown {
		text += ", ..."
	}
	return lease.Printable(text)
}
