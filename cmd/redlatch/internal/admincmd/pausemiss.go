package admincmd

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/internal/nearest"
)

// A pauseTarget is a pattern in the namespace with the given prefix.
type pauseTarget struct{ prefix, pattern string }

// A miss is a job that the operator probably meant to pause.
type miss struct {
	target   pauseTarget // would reach the job
	job      jobstate.Location
	recorded bool // a history confirms the job's namespace
}

// A missFinder searches all namespaces for the jobs that a pause does not reach.
type missFinder struct {
	jobstate.Directory

	paused pauseTarget

	// candidates has the recorded jobs, followed by each possible location of the other locks.
	candidates []jobstate.Location
}

func newMissFinder(d jobstate.Directory, paused pauseTarget) *missFinder {
	f := &missFinder{Directory: d, paused: paused}
	f.candidates = slices.SortedFunc(maps.Keys(d.Jobs), func(a, b jobstate.Location) int {
		return cmp.Or(strings.Compare(a.Prefix, b.Prefix), strings.Compare(a.Job, b.Job))
	})
	for _, lock := range d.Locks {
		if job := withoutPeriod(lock); !f.isRecorded(job) && !f.isRecorded(lock) {
			f.candidates = append(f.candidates, jobstate.PossibleLocations(job)...)
		}
	}
	return f
}

// isRecorded reports whether the job with the given lock has a history in any namespace.
func (f *missFinder) isRecorded(fullName string) bool {
	return slices.ContainsFunc(jobstate.PossibleLocations(fullName), func(l jobstate.Location) bool { return f.Jobs[l] })
}

// withoutPeriod removes what may be the @PERIOD of a name.
func withoutPeriod(name string) string {
	if job, _, _ := strings.CutLast(name, "@"); job != "" {
		return job
	}
	return name
}

// byListedName returns the jobs of other namespaces that the pause matches as ls shows them.
func (f *missFinder) byListedName() []miss {
	return f.find(func(l jobstate.Location) (string, bool) {
		pattern, matches := f.translate(f.paused, l)
		inInnerNamespace := len(l.Prefix) > len(f.paused.prefix)
		return pattern, matches && (f.Jobs[l] || inInnerNamespace)
	})
}

// bySimilarName returns the jobs that a pause without any match was probably meant for. It tries the
// pattern in other namespaces, then without a period, with or without a final slash, and as a typo.
func (f *missFinder) bySimilarName() []miss {
	typed := f.paused.pattern
	for _, pattern := range []string{typed, withoutPeriod(typed), typed + "/", strings.TrimSuffix(typed, "/")} {
		if misses := f.inAnyNamespace(pattern); len(misses) > 0 {
			return misses
		}
	}
	var patterns []string
	for _, l := range f.candidates {
		if f.Jobs[l] || l.Prefix == f.paused.prefix {
			parent := l.Job[:strings.LastIndex(l.Job, "/")+1]
			patterns = append(patterns, l.Job, l.FullName(), parent)
		}
	}
	return f.inAnyNamespace(nearest.Of(typed, patterns))
}

// inAnyNamespace returns the jobs that pattern matches with or without their namespace.
func (f *missFinder) inAnyNamespace(pattern string) []miss {
	return f.find(func(l jobstate.Location) (string, bool) {
		if (jobstate.Pause{Pattern: pattern}).Matches(l.Job) {
			return pattern, true
		}
		return f.translate(pauseTarget{pattern: pattern}, l)
	})
}

// translate returns the equivalent of t in the namespace of l. It reports false unless t matches the
// full name of l, and that namespace is known to exist.
func (f *missFinder) translate(t pauseTarget, l jobstate.Location) (pattern string, ok bool) {
	name, isListed := strings.CutPrefix(l.FullName(), t.prefix)
	rule := jobstate.Pause{Pattern: t.pattern}
	if !isListed || !rule.Matches(name) || !f.Prefixes[l.Prefix] {
		return "", false
	}
	fullPattern := t.prefix + rule.Prefix()
	if len(fullPattern) <= len(l.Prefix) {
		return jobstate.AllJobs, true
	}
	return fullPattern[len(l.Prefix):], true
}

// find returns one miss for each pause that reach proposes for a candidate.
func (f *missFinder) find(reach func(jobstate.Location) (pattern string, ok bool)) (misses []miss) {
	seen := map[pauseTarget]bool{f.paused: true}
	for _, l := range f.candidates {
		pattern, ok := reach(l)
		if target := (pauseTarget{prefix: l.Prefix, pattern: pattern}); ok && !seen[target] {
			seen[target] = true
			misses = append(misses, miss{target: target, job: l, recorded: f.Jobs[l]})
		}
	}
	return misses
}
