package jobstate

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MaxExpect is the longest expectation. A history is kept for twice as long.
	MaxExpect = 180 * 24 * time.Hour

	// DefaultWithin is how long after a scheduled time its success is due.
	DefaultWithin = time.Hour

	// maxAhead is the largest difference between clocks that a schedule makes up for.
	maxAhead = time.Minute

	// maxMissed limits the result of Missed.
	maxMissed = 1000
)

// Schedule lists the times at which a job should start. Package schedule implements it.
type Schedule interface {
	Next(after time.Time) time.Time
	Cron() (expr, zone string)
}

// A Parser returns the schedule whose Cron method returns expr and zone.
type Parser func(expr, zone string) (Schedule, error)

// Expectation declares when a job must succeed. A run with the zero value keeps the stored
// expectation, so that a manual run does not disable an alert.
type Expectation struct {
	Every  time.Duration // the longest time between successes
	At     Schedule      // excludes Every
	Within time.Duration // after each time of At; 0 means DefaultWithin
}

// IsZero reports whether e declares nothing.
func (e Expectation) IsZero() bool { return e.Every == 0 && e.At == nil }

// Check returns ErrInvalid unless e is zero or valid.
func (e Expectation) Check() error {
	switch {
	case e.Every != 0 && e.At != nil:
		return invalid("an expected interval and a schedule are mutually exclusive")
	case e.Within != 0 && e.At == nil:
		return invalid("the time to succeed within requires a schedule")
	}
	return CheckExpect(cmp.Or(e.Every, e.Within))
}

// CheckExpect returns ErrInvalid unless expect is 0 or a valid interval.
func CheckExpect(expect time.Duration) error {
	if expect != 0 && (expect < time.Millisecond || expect > MaxExpect) {
		return invalid("the expected interval %v must be between 1ms and 180 days", expect)
	}
	return nil
}

// declare stores e in a history that has all its runs. now is the store's time.
func (h *storedHistory) declare(e Expectation, now time.Time) {
	switch {
	case e.Every != 0:
		h.Expect, h.Schedule = e.Every.Milliseconds(), nil
	case e.At != nil:
		ahead, within := min(max(time.Since(now), 0), maxAhead), cmp.Or(e.Within, DefaultWithin)
		h.Schedule = &storedSchedule{Within: within.Milliseconds(), Ahead: ahead.Milliseconds()}
		h.Schedule.Cron, h.Schedule.Zone = e.At.Cron()
		// This interval gives the same deadline to a reader that ignores schedules.
		since := time.UnixMilli(h.First)
		if h.Success != nil {
			since = time.UnixMilli(h.Success.end())
		}
		h.Expect = e.At.Next(since.Add(ahead)).Add(within).Sub(since).Milliseconds()
	}
}

// Monitored reports whether the job has an expectation.
func (h *History) Monitored() bool { return h.Expect > 0 || h.Schedule != nil }

// Deadline returns when the next success is due, or the zero time if the job is not monitored.
func (h *History) Deadline() time.Time {
	if !h.Monitored() {
		return time.Time{}
	}
	since := h.First
	if h.LastSuccess != nil {
		since = h.LastSuccess.End()
	}
	if h.Excused.After(since) {
		since = h.Excused
	}
	return h.expectedAfter(since).Add(h.Within)
}

// excuse restarts the deadline at the end of each pause during which the job was expected. This
// covers runs that could not record their skip, for example because their hosts were stopped.
func (h *History) excuse(pauses Pauses) {
	for _, p := range pauses {
		expected := h.Deadline().Add(-h.Within)
		if h.Monitored() && p.Matches(h.Job) && !expected.Before(p.Since) && expected.Before(p.Until) {
			h.Excused = p.Until
		}
	}
}

// expectedAfter returns the first expected time that a success at t does not satisfy.
func (h *History) expectedAfter(t time.Time) time.Time {
	if h.Schedule == nil {
		return t.Add(h.Expect)
	}
	return h.Schedule.Next(t.Add(h.ahead))
}

// Late reports whether the deadline had passed when the history was read. It ignores active pauses.
func (h *History) Late() bool { return h.Monitored() && h.Now.After(h.Deadline()) }

// Missed returns the expected times between from and to that no success met in time, oldest first.
// They are scheduled times, or the ends of intervals. It begins at the oldest of Runs, assumes that
// the expectation has not changed, includes times during pauses, and returns at most 1,000.
func (h *History) Missed(from, to time.Time) (missed []time.Time) {
	if !h.Monitored() {
		return nil
	}
	var successes []time.Time
	for _, r := range h.Runs {
		if r.Outcome == Succeeded {
			successes = append(successes, r.End())
		}
	}
	slices.SortFunc(successes, time.Time.Compare)
	since := h.Runs[len(h.Runs)-1].Start
	for _, next := range append(successes, h.Now) {
		at := h.expectedAfter(since)
		if at.Before(from) && h.Schedule != nil {
			at = h.Schedule.Next(from.Add(-time.Nanosecond))
		} else if at.Before(from) {
			at = at.Add((from.Sub(at) + h.Expect - 1).Truncate(h.Expect))
		}
		for ; at.Add(h.Within).Before(next) && !at.After(to) && len(missed) < maxMissed; at = h.expectedAfter(at.Add(-h.ahead)) {
			missed = append(missed, at)
		}
		since = next
	}
	return missed
}
