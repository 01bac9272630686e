package schedule

import (
	"slices"
	"testing"
	"time"
)

// entry is a crontab line, with the readings of the clock that it matches.
type entry struct {
	expr     string
	wildcard bool // its minute or hour begins with "*"
	matches  func(clock time.Time) bool
}

// daemonStarts returns when a cron daemon of Linux starts e. The daemon wakes up every minute. It
// starts a wildcard entry if the clock matches. It starts another entry if a match is among the
// readings that the clock has passed for the first time.
func daemonStarts(e entry, from, to time.Time) (starts []time.Time) {
	clockAt := func(t time.Time) time.Time { return t.Add(offset(t)).UTC() }
	passed := clockAt(from)
	for now := from.Add(time.Minute); now.Before(to); now = now.Add(time.Minute) {
		due := false
		for passed.Before(clockAt(now)) {
			passed = passed.Add(time.Minute)
			due = due || e.matches(passed)
		}
		if e.wildcard {
			due = e.matches(clockAt(now))
		}
		if due {
			starts = append(starts, now)
		}
	}
	return starts
}

func TestNextAgreesWithCronAroundZoneChanges(t *testing.T) {
	entries := []entry{
		{"0 0 * * *", false, func(c time.Time) bool { return c.Minute() == 0 && c.Hour() == 0 }},
		{"0 2 * * *", false, func(c time.Time) bool { return c.Minute() == 0 && c.Hour() == 2 }},
		{"30 23 * * 6", false, func(c time.Time) bool { return c.Minute() == 30 && c.Hour() == 23 && c.Weekday() == time.Saturday }},
		{"15,45 0-3 * * *", false, func(c time.Time) bool { return c.Minute()%30 == 15 && c.Hour() <= 3 }},
		{"@hourly", true, func(c time.Time) bool { return c.Minute() == 0 }},
		{"*/5 * * * *", true, func(c time.Time) bool { return c.Minute()%5 == 0 }},
		{"45 * * * *", true, func(c time.Time) bool { return c.Minute() == 45 }},
		{"0 */2 * * *", true, func(c time.Time) bool { return c.Minute() == 0 && c.Hour()%2 == 0 }},
		{"*/20 0 * * *", true, func(c time.Time) bool { return c.Minute()%20 == 0 && c.Hour() == 0 }},
		{"*/20 1 * * *", true, func(c time.Time) bool { return c.Minute()%20 == 0 && c.Hour() == 1 }},
		{"*/20 2 * * *", true, func(c time.Time) bool { return c.Minute()%20 == 0 && c.Hour() == 2 }},
		{"*/20 3 * * *", true, func(c time.Time) bool { return c.Minute()%20 == 0 && c.Hour() == 3 }},
		{"*/20 23 * * 6", true, func(c time.Time) bool { return c.Minute()%20 == 0 && c.Hour() == 23 && c.Weekday() == time.Saturday }},
		{"0 * * * 0", true, func(c time.Time) bool { return c.Minute() == 0 && c.Weekday() == time.Sunday }},
	}
	// The clock changes at midnight in Santiago and Havana, by 30 minutes on Lord Howe Island, at 02:45
	// on the Chatham Islands, and by two hours at Troll.
	zones := []string{"Europe/Berlin", "America/New_York", "America/Santiago", "America/Havana", "Australia/Lord_Howe", "Pacific/Chatham", "Antarctica/Troll"}
	for _, zone := range zones {
		for _, e := range entries {
			s := MustParse(e.expr, zone)
			change := time.Date(2023, time.January, 1, 0, 0, 0, 0, s.zone)
			for range 2 {
				_, change = change.ZoneBounds()
				from, to := change.Add(-30*time.Hour), change.Add(30*time.Hour)
				var got []time.Time
				for next := s.Next(from); next.Before(to); next = s.Next(next) {
					got = append(got, next)
				}
				if want := daemonStarts(e, from, to); !slices.EqualFunc(got, want, time.Time.Equal) {
					t.Errorf("%q in %s around %v:\n got %v\nwant %v", e.expr, zone, change, got, want)
				}
			}
		}
	}
}
