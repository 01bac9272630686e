// Package schedule parses the cron expression that says when a job should run. It starts nothing.
// Pass a [Schedule] to once.Scheduled, or use it as the ExpectAt field of a jobs.Job.
//
// An expression has the five fields of a crontab line, or is one of @hourly, @daily, @midnight,
// @weekly and @monthly. If both day fields are restricted, a day matches either. Months and weekdays
// can be names, such as "sun" or "sunday". The day "L" is the last of the month, and "L-2" is two days
// before that. The weekday "0#1" is the first Sunday of the month.
//
// "L", "#" and full names are for schedulers that have them. Debian's cron rejects "L" and full names,
// and ignores "#1". There, write "sun" for Sunday and "0 9 1-7 * */7" for the first Sunday.
//
// Daylight saving changes follow the cron daemons of Linux. A fixed time that the change skips is
// expected at the change, and one that it repeats is expected the first time only. An expression
// whose minute or hour begins with "*" follows the clock instead.
//
// A program that may run without a time zone database must import time/tzdata.
package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	cron "github.com/netresearch/go-cron"
)

const (
	maxLength = 200 // the expression shares a record with the job's runs

	// maxGap is the longest time between runs that a job's history is sure to outlast.
	maxGap = 180 * 24 * time.Hour

	syntax = cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
		cron.DowOrDom | cron.StepWildcard | cron.LenientSteps | cron.StrictDays | cron.DSTSkip | cron.DomL | cron.DowNth

	// calendarCycle is the number of years after which dates fall on the same weekdays again.
	calendarCycle = 28

	// maxDailyTimes is the number of times that a schedule can have in a day of 24 hours.
	maxDailyTimes = 24 * 60

	// sampleStep separates the later comparisons of Agrees. It is too short to skip a day.
	sampleStep = 12 * time.Hour
)

// fieldValues describes the five fields for error messages.
var fieldValues = [...]struct{ name, values string }{
	{"minute", "* or 0-59"},
	{"hour", "* or 0-23"},
	{"day", "*, 1-31 or L"},
	{"month", "*, 1-12 or a name"},
	{"weekday", "*, 0-7, a name, or 0#1 for the first Sunday"},
}

var descriptors = []string{"@hourly", "@daily", "@midnight", "@weekly", "@monthly"}

// Schedule is a cron expression in a time zone. It is safe for concurrent use.
type Schedule struct {
	expr  string
	zone  *time.Location
	spec  cron.Schedule // evaluated in the zone of its argument
	fixed bool          // neither the minute nor the hour is a wildcard
}

// Parse parses a cron expression such as "0 2 * * 1-5". zone is an IANA name such as
// "Europe/Berlin", or empty for UTC. Runs must be at most about 180 days apart.
func Parse(expr, zone string) (*Schedule, error) {
	location, err := time.LoadLocation(cmp.Or(zone, "UTC"))
	if err != nil || location == time.Local { // other hosts evaluate the schedule too
		return nil, fmt.Errorf("unknown time zone %q: use an IANA name such as Europe/Berlin", zone)
	}
	s := &Schedule{zone: location}
	if err := s.parse(strings.Fields(abbreviate(expr))); err != nil {
		return nil, fmt.Errorf("invalid schedule %.200q: %w", expr, err)
	}
	return s, nil
}

// MustParse is like [Parse], but panics after an error.
func MustParse(expr, zone string) *Schedule {
	s, err := Parse(expr, zone)
	if err != nil {
		panic(err)
	}
	return s
}

func (s *Schedule) parse(fields []string) (err error) {
	s.expr = strings.Join(fields, " ")
	switch {
	case len(s.expr) > maxLength:
		return fmt.Errorf("it is longer than %d bytes", maxLength)
	case strings.Contains(s.expr, "TZ="):
		return errors.New("specify the time zone separately")
	case slices.Contains(descriptors, s.expr):
		s.fixed = s.expr != "@hourly"
	case len(fields) != len(fieldValues) || strings.HasPrefix(s.expr, "@"):
		return errors.New(`use five fields (minute, hour, day, month, weekday), as in "0 2 * * 1-5"`)
	default:
		s.fixed = fields[0][0] != '*' && fields[1][0] != '*'
	}
	s.spec, err = cron.MustNewParser(syntax).Parse(s.expr)
	if err != nil {
		return syntaxError(fields)
	}
	years := 1
	if strings.Contains(s.expr, "#") { // a month has a fifth Sunday only in some years
		years = calendarCycle
	}
	for month := range 12 * years {
		from := time.Date(2001, time.Month(month+1), 1, 0, 0, 0, 0, time.UTC)
		if next := s.spec.Next(from); next.IsZero() || next.Sub(from) > maxGap {
			return errors.New("its runs are more than 180 days apart")
		}
	}
	return nil
}

// abbreviate shortens the full names of months and weekdays to the three letters that cron uses.
func abbreviate(expr string) string {
	return fullName().ReplaceAllStringFunc(expr, func(name string) string { return name[:3] })
}

// fullName is compiled on first use, so that programs without a schedule start no slower.
var fullName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)\b((sun|mon|tues|wednes|thurs|fri|satur)day|january|february|march|april|june|july|august|september|october|november|december)\b`)
})

// syntaxError explains why the parser rejected five fields. The parser's own errors refer to its
// options and functions.
func syntaxError(fields []string) error {
	for i, field := range fields {
		alone := []string{"*", "*", "*", "*", "*"}
		alone[i] = field
		if _, err := cron.MustNewParser(syntax).Parse(strings.Join(alone, " ")); err != nil {
			return fmt.Errorf("%s %q: use %s; a field can also be a list (1,3), a range (1-5) or a step (*/2)", fieldValues[i].name, field, fieldValues[i].values)
		}
	}
	return fmt.Errorf("day %q never occurs in month %q", fields[2], fields[3])
}

// Cron returns the arguments with which [Parse] returns an equal schedule.
func (s *Schedule) Cron() (expr, zone string) { return s.expr, s.zone.String() }

// Next returns the first scheduled time after t, in the schedule's zone.
func (s *Schedule) Next(t time.Time) time.Time {
	t = t.In(s.zone)
	if !s.fixed {
		return s.spec.Next(t)
	}
	// In UTC, every reading of the clock occurs exactly once.
	for clock := s.spec.Next(t.Add(offset(t)).UTC()); !clock.IsZero(); clock = s.spec.Next(clock) {
		if next := s.reaches(clock); next.After(t) {
			return next
		}
	}
	return time.Time{}
}

// Agrees reports whether [Parse](expr, zone) has the same times as s after the given time, however
// it is written. It compares the coming year. A schedule has the same times on each of its days, so
// Agrees compares all times of at least one day, and then samples of each later day.
//
// Two zones can differ by another amount after a daylight saving change. Beyond the next time,
// Agrees ignores what follows such a change. "0 2 * * *" in UTC therefore agrees with "0 3 * * *"
// in Europe/Berlin during the winter.
func (s *Schedule) Agrees(expr, zone string, after time.Time) bool {
	other, err := Parse(expr, zone)
	if err != nil || !s.Next(after).Equal(other.Next(after)) {
		return false
	}
	zoneDifference := func(t time.Time) time.Duration { return offset(t.In(s.zone)) - offset(t.In(other.zone)) }
	t, end := after, after.AddDate(1, 0, 0)
	for compared := 1; t.Before(end); compared++ {
		ours, theirs := s.Next(t), other.Next(t)
		zonesHaveShifted := zoneDifference(ours) != zoneDifference(after) || zoneDifference(theirs) != zoneDifference(after)
		if !ours.Equal(theirs) {
			return zonesHaveShifted
		}
		t = ours
		if compared > maxDailyTimes {
			t = t.Add(sampleStep)
		}
	}
	return true
}

// reaches returns when the zone's clock first shows the given reading or a later one.
func (s *Schedule) reaches(clock time.Time) time.Time {
	before := offset(clock.Add(-24 * time.Hour).In(s.zone))
	t := clock.Add(-before).In(s.zone)
	if offset(t) == before {
		return t
	}
	change, _ := t.ZoneBounds()
	t = clock.Add(-offset(t)).In(s.zone)
	if t.Before(change) {
		return change
	}
	return t
}

func offset(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}
