package once

import (
	"cmp"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
)

// Window defines the period within which a job runs only once.
type Window struct {
	every time.Duration // if not 0, counted from the run's start, or from its end if after is set
	after bool
	unit  Unit // for a calendar window
	in    *time.Location
	key   string // for a named window
	keep  time.Duration

	schedule Schedule // for a scheduled window
}

// Unit is a calendar period.
type Unit uint8

const (
	Hour Unit = iota + 1
	Day
	Week // begins on Monday (ISO 8601)
	Month
)

// Skew is the tolerated clock difference between hosts. A calendar window stays sealed for this
// long after it ends.
const Skew = time.Hour

// MaxWindow is the longest window, and the longest time for which a [Slot] is kept.
const MaxWindow = redlatch.MaxTTL

// Every returns a window that lasts for d from the start of a successful run. The store measures
// it, so the callers' clocks do not matter.
//
// Make d shorter than the interval of a scheduler that starts the job, or a start that comes
// slightly early is skipped. [Do] logs a warning with log/slog if it skips a run in the last 30 s
// of the window, or in the last fifth of a short one.
func Every(d time.Duration) Window { return Window{every: d} }

// After returns a window that lasts for d from the end of a successful run.
func After(d time.Duration) Window { return Window{every: d, after: true} }

// Per returns a calendar window in the given location, or in UTC if that is nil. The caller's clock
// selects the period, whose name becomes part of the lock's name. A host whose clock is off by more
// than [Skew] may repeat the job.
//
// Days begin at midnight, and last 23 or 25 hours when daylight saving time changes. An hour that
// occurs twice counts as two windows, which differ in their UTC offset.
//
// Each window has its own lock, so a run that outlasts its window overlaps the next run. Use
// [Scheduled] to prevent that.
func Per(u Unit, in *time.Location) Window {
	return Window{unit: u, in: cmp.Or(in, time.UTC)}
}

// Slot returns a window that the caller names, for example after the date of the data to process. A
// successful run is remembered for keep. The runs of different slots can overlap.
func Slot(key string, keep time.Duration) Window { return Window{key: key, keep: keep} }

// slot is one occurrence of a window: the key's suffix, and when the next begins (zero if unknown).
type slot struct {
	name string
	next time.Time
}

func (w Window) slot(now time.Time) slot {
	if w.schedule != nil {
		return w.scheduledSlot(now)
	}
	if w.key == "" && w.in == nil {
		return slot{}
	}
	if w.key != "" {
		return slot{name: w.key}
	}
	now = now.In(w.in)
	year, month, day := now.Date()
	switch w.unit {
	case Hour:
		// A zone change within the hour changes the UTC offset, and so starts a window with a new
		// name.
		const hour = "2006-01-02T15Z07:00"
		name, next := now.Format(hour), whenClockReaches(now, time.Date(year, month, day, now.Hour()+1, 0, 0, 0, time.UTC))
		if _, change := now.ZoneBounds(); change.Before(next) && change.Format(hour) != name && !change.IsZero() {
			next = change
		}
		return slot{name, next}
	case Week:
		isoYear, week := now.ISOWeek()
		const daysPerWeek = 7
		monday := day - (int(now.Weekday()-time.Monday)+daysPerWeek)%daysPerWeek
		return slot{fmt.Sprintf("%d-W%02d", isoYear, week), midnight(now, year, month, monday+daysPerWeek)}
	case Month:
		return slot{now.Format("2006-01"), midnight(now, year, month+1, 1)}
	}
	return slot{now.Format("2006-01-02"), midnight(now, year, month, day+1)}
}

// midnight returns the start of the given future day in now's location.
func midnight(now time.Time, year int, month time.Month, day int) time.Time {
	return whenClockReaches(now, time.Date(year, month, day, 0, 0, 0, 0, time.UTC))
}

// whenClockReaches returns when the wall clock in now's location first reaches or passes clock.
// Some times never occur: days in Chile can begin at 01:00, and Samoa skipped a whole day. For
// those, time.Date may return a time on the previous day.
func whenClockReaches(now, clock time.Time) time.Time {
	for {
		_, east := now.Zone()
		left := clock.Sub(now.Add(time.Duration(east) * time.Second))
		_, change := now.ZoneBounds()
		if left <= 0 || change.IsZero() || change.After(now.Add(left)) {
			return now.Add(max(left, 0))
		}
		now = change
	}
}

// Name returns the name of the window that contains now, such as 2026-11-30 for a day. It is empty
// for Every and After.
func (w Window) Name(now time.Time) string { return w.slot(now).name }

// Next returns when the next window begins, or the zero time if that is unknown.
func (w Window) Next(now time.Time) time.Time { return w.slot(now).next }

// Lock returns the name of key's lock in the window that contains now.
func (w Window) Lock(key string, now time.Time) string {
	if s := w.slot(now); s.name != "" {
		return key + "@" + s.name
	}
	return key
}

// sealTime returns how long to seal the lock after a run that was requested at asked and, possibly
// after a wait, began at start.
func (w Window) sealTime(asked, start, now time.Time) time.Duration {
	if w.after {
		return w.every
	}
	if w.every > 0 {
		return w.every - now.Sub(start)
	}
	if w.key != "" {
		return w.keep
	}
	// The run belongs to the window in the lock's name. If the clock has been corrected since, that
	// window may be years away.
	return min(max(w.slot(asked).next.Sub(now), 0)+Skew, MaxWindow)
}

func (w Window) check() error {
	switch {
	case w == Window{}:
		return invalid("the window is empty; use Scheduled, Every, After, Per or Slot")
	case w.schedule != nil:
		return nil
	case w.every < 0, w.key == "" && w.every == 0 && w.in == nil:
		return invalid("window %v must be positive", w.every)
	case w.in != nil && (w.unit < Hour || w.unit > Month):
		return invalid("unknown unit %d; use Hour, Day, Week or Month", w.unit)
	case w.key != "" && w.keep <= 0:
		return invalid("the slot's retention time %v must be positive", w.keep)
	case max(w.every, w.keep) > MaxWindow:
		return invalid("window %v exceeds the maximum of %v", max(w.every, w.keep), MaxWindow)
	}
	return nil
}
