package jobstate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/register"
	"github.com/redlatch/redlatch/lease"
)

const (
	// MaxPause is the longest pause.
	MaxPause = register.MaxKeep

	// MaxReason is the longest reason for a pause, in bytes.
	MaxReason = 512

	// maxIdentity is the length to which user and host names are truncated.
	maxIdentity = 64

	pauseRecord = "pause"
)

// ErrTableFull means that the pause table has no room for a rule. The error also matches ErrInvalid.
var ErrTableFull = errors.New("the pause table is full: resume some jobs, or pause a common prefix instead")

// Pause is a rule that keeps jobs from starting.
type Pause struct {
	Pattern      string // a job's name, or a prefix that ends in "/"
	By, Reason   string
	Since, Until time.Time
	Left         time.Duration // when the rule was read
}

// Matches reports whether the rule applies to a job.
func (p Pause) Matches(job string) bool {
	return p.Pattern == job || strings.HasSuffix(p.Pattern, "/") && strings.HasPrefix(job, p.Pattern)
}

// Pauses is a list of active rules, sorted by pattern.
type Pauses []Pause

// Match returns the rule that pauses a job for the longest time, or nil.
func (rules Pauses) Match(job string) (longest *Pause) {
	for _, p := range rules {
		if p.Matches(job) && (longest == nil || p.Until.After(longest.Until)) {
			longest = &p
		}
	}
	return longest
}

// Pauses returns the active rules.
func (s *Store) Pauses(ctx context.Context) (Pauses, error) { return s.readPauses(ctx, s.shared) }

func (s *Store) readPauses(ctx context.Context, from driver.Store) (Pauses, error) {
	v, err := s.read(ctx, from, pauseRecord)
	if err != nil {
		return nil, err
	}
	return decodePauses(v)
}

// Check is the result of [Store.CheckPause].
type Check struct {
	Pause *Pause // nil if the job may run
	Rules Pauses // all that match the job

	// Ignored is why the job may run although the table could not be read: for example, the user
	// has no permission (ErrDenied), or the table is damaged (ErrFormat).
	Ignored error
}

// CheckPause reports whether a job is paused. job has no "@PERIOD" suffix. held is its hold, or nil.
// The only error is ErrUnavailable, after which the job must not run. A degraded hold is never
// paused, because its owner has chosen to run during an outage.
func (s *Store) CheckPause(ctx context.Context, job string, held *redlatch.Held) (Check, error) {
	if held != nil && held.Degraded() != nil {
		return Check{}, nil //nolint:nilerr // the cause of the outage is not an error here
	}
	rules, err := s.readPauses(ctx, s.locks)
	if err != nil {
		err = fmt.Errorf("cannot check whether %q is paused: %w", job, err)
	}
	if errors.Is(err, redlatch.ErrUnavailable) { // mutant: pause-check-errors
		return Check{}, err
	}
	rules = slices.DeleteFunc(rules, func(p Pause) bool { return !p.Matches(job) })
	return Check{Pause: rules.Match(job), Rules: rules, Ignored: err}, nil
}

// CheckPattern returns ErrInvalid unless pattern is a lock name, optionally followed by "/".
func CheckPattern(pattern string) error {
	if pattern == "/" {
		return invalid(`the prefix before "/" is empty; write, for example, nightly/`)
	}
	return checkName(strings.TrimSuffix(pattern, "/"))
}

func checkName(job string) error {
	if err := lease.CheckName(job); err != nil {
		return invalid("%w", err)
	}
	return nil
}

// Pause adds a rule that lasts for d. It replaces a rule with the same pattern.
func (s *Store) Pause(ctx context.Context, pattern string, d time.Duration, by, reason string) (Pause, error) {
	switch err := CheckPattern(pattern); {
	case err != nil:
		return Pause{}, err
	case d < time.Millisecond || d > MaxPause:
		return Pause{}, invalid("a pause of %v must be between 1ms and 365 days", d)
	case len(reason) > MaxReason:
		return Pause{}, invalid("the reason has %d bytes, but the limit is %d", len(reason), MaxReason)
	}
	p := Pause{Pattern: pattern, By: truncate(by, maxIdentity), Reason: reason, Left: d}
	err := s.editPauses(ctx, func(rules Pauses, now time.Time) Pauses {
		p.Since, p.Until = time.UnixMilli(now.UnixMilli()), time.UnixMilli(now.Add(d).UnixMilli())
		rules, _ = rules.without(pattern)
		return append(rules, p)
	})
	return p, err
}

// Resume removes and returns the rule with exactly this pattern, or returns nil if there is none.
// Other rules may still match the same jobs.
func (s *Store) Resume(ctx context.Context, pattern string) (removed *Pause, err error) {
	if err := CheckPattern(pattern); err != nil {
		return nil, err
	}
	// The table is rewritten even if it lacks the rule. That repairs a damaged table, and completes
	// an earlier Resume that reached only some of the servers.
	err = s.editPauses(ctx, func(rules Pauses, _ time.Time) Pauses {
		rules, p := rules.without(pattern)
		if p != nil {
			removed = p
		}
		return rules
	})
	return removed, err
}

func (rules Pauses) without(pattern string) (rest Pauses, removed *Pause) {
	for _, p := range rules {
		if p.Pattern == pattern {
			removed = &p
		} else {
			rest = append(rest, p)
		}
	}
	return rest, removed
}

// editPauses replaces the active rules with edit's result. A damaged table counts as empty.
func (s *Store) editPauses(ctx context.Context, edit func(rules Pauses, now time.Time) Pauses) error {
	return s.update(ctx, pauseRecord, func(v register.Value) (text string, keep time.Duration, err error) {
		rules, err := decodePauses(v)
		if errors.Is(err, errNewer) {
			return "", 0, err
		}
		table := storedPauses{Version: formatVersion}
		for _, p := range edit(rules, v.Now) {
			table.Rules = append(table.Rules, storedPause{p.Pattern, p.Since.UnixMilli(), p.Until.UnixMilli(), p.By, p.Reason})
			keep = max(keep, p.Left)
		}
		if text = encode(table); len(text) > register.MaxText {
			return "", 0, invalid("%w", ErrTableFull)
		}
		return text, keep, nil
	})
}

func decodePauses(v register.Value) (rules Pauses, err error) {
	table, err := decode[storedPauses](pauseRecord, v.Text)
	for _, r := range table.Rules {
		p := Pause{Pattern: r.Pattern, By: r.By, Reason: r.Reason, Since: time.UnixMilli(r.Since), Until: time.UnixMilli(r.Until)}
		if p.Left = p.Until.Sub(v.Now); p.Left > 0 { // mutant: pause-store-clock
			rules = append(rules, p)
		}
	}
	slices.SortFunc(rules, func(a, b Pause) int { return strings.Compare(a.Pattern, b.Pattern) })
	return rules, err
}
