package period

import (
	"testing"
	"time"
	_ "time/tzdata"
)

// The window of a start is found by a search. It must agree with the schedule's own sequence of
// times, also across daylight saving changes and long gaps.
func TestStartBelongsToLatestScheduledTime(t *testing.T) {
	const day = 24 * time.Hour
	spans := map[string]time.Duration{
		"30 2 * * *": 3 * day, "0,30 2 * * *": 3 * day, "@daily": 3 * day, "*/20 * * * *": 2 * day, "*/30 2 * * *": 3 * day,
		"15 * * * *": 2 * day, "0 2 * * 1-5": 9 * day, "0 0 1 */3 *": 200 * day,
	}
	changes := map[string][]string{
		"Europe/Berlin": {"2025-03-29", "2025-10-25"}, "America/Santiago": {"2025-04-05", "2025-09-06"}, "Australia/Lord_Howe": {"2025-04-04", "2025-10-03"},
	}
	for expr, span := range spans {
		for zone, days := range changes {
			w, err := ParseSchedule(expr, zone)
			if err != nil {
				t.Fatal(err)
			}
			for _, date := range days {
				from, _ := time.Parse(time.DateOnly, date)
				for at := w.Schedule().Next(from); at.Before(from.Add(span)); at = w.Schedule().Next(at) {
					want, next := at.Format("2006-01-02T15:04Z07:00"), w.Schedule().Next(at)
					for _, start := range []time.Time{at.Add(-3 * time.Second), at, at.Add(next.Sub(at) / 2), next.Add(-6 * time.Second)} {
						if got := w.Name(start); got != want || !w.Next(start).Equal(next) {
							t.Fatalf("%q in %s: a start at %v belongs to %s until %v, want %s until %v", expr, zone, start, got, w.Next(start), want, next)
						}
					}
				}
			}
		}
	}
}
