package schedule_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/redlatch/redlatch/schedule"
)

func ExampleParse() {
	weekdays, err := schedule.Parse("0 2 * * 1-5", "Europe/Berlin")
	if err != nil {
		panic(err)
	}
	friday := time.Date(2026, time.January, 9, 12, 0, 0, 0, time.UTC)
	fmt.Println(weekdays.Next(friday).Format(time.RFC1123))
	// Output: Mon, 12 Jan 2026 02:00:00 CET
}

func TestNext(t *testing.T) {
	const layout = "2006-01-02 15:04 -0700"
	// Each time is the successor of the one before it.
	for _, test := range []struct{ name, expr, zone, times string }{
		{"either day field", "0 0 13 * 5", "", "2026-01-08 00:00 +0000,2026-01-09 00:00 +0000,2026-01-13 00:00 +0000"},
		{"Sunday as 7", " 0  0 * * 7 ", "", "2026-01-08 00:00 +0000,2026-01-11 00:00 +0000"},
		{"last day", "0 23 L * *", "Europe/Berlin", "2028-01-31 23:00 +0100,2028-02-29 23:00 +0100,2028-03-31 23:00 +0200,2028-04-30 23:00 +0200"},
		{"last day in a list", "0 0 15,l * *", "", "2026-02-01 00:00 +0000,2026-02-15 00:00 +0000,2026-02-28 00:00 +0000"},
		{"before the last day", "0 0 L-2 * *", "", "2026-02-01 00:00 +0000,2026-02-26 00:00 +0000,2026-03-29 00:00 +0000"},
		{"last day or weekday", "0 0 L * 1", "", "2026-01-26 00:00 +0000,2026-01-31 00:00 +0000,2026-02-02 00:00 +0000"},
		{"first Sunday", "0 9 * * 0#1", "", "2026-01-04 09:00 +0000,2026-02-01 09:00 +0000,2026-03-01 09:00 +0000,2026-04-05 09:00 +0000"},
		{"first Sunday as 7", "0 9 * * 7#1", "", "2026-01-04 09:00 +0000,2026-02-01 09:00 +0000"},
		{"fifth Friday", "0 0 * * Friday#5", "", "2026-01-30 00:00 +0000,2026-05-29 00:00 +0000"},
		{"full names", "0 0 * JANUARY-september,december wednesday-Thursday", "", "2026-09-24 00:00 +0000,2026-09-30 00:00 +0000,2026-12-02 00:00 +0000"},
		{"descriptor", "@daily", "Asia/Shanghai", "2026-01-08 17:00 +0000,2026-01-10 00:00 +0800"},
		{"skipped time", "30 2 * * *", "Europe/Berlin", "2026-03-28 02:30 +0100,2026-03-29 03:00 +0200,2026-03-30 02:30 +0200"},
		{"skipped time in the west", "30 2 * * *", "America/New_York", "2026-03-07 02:30 -0500,2026-03-08 03:00 -0400,2026-03-09 02:30 -0400"},
		{"skipped midnight", "@daily", "America/Santiago", "2026-09-05 00:00 -0400,2026-09-06 01:00 -0300,2026-09-07 00:00 -0300"},
		{"after the skipped hour", "30 3 * * *", "Europe/Berlin", "2026-03-28 03:30 +0100,2026-03-29 03:30 +0200"},
		{"repeated time", "30 2 * * *", "Europe/Berlin", "2026-10-24 02:30 +0200,2026-10-25 02:30 +0200,2026-10-26 02:30 +0100"},
		{"repeated time in the west", "30 1 * * *", "America/New_York", "2026-10-31 01:30 -0400,2026-11-01 01:30 -0400,2026-11-02 01:30 -0500"},
		{"from the repeated hour", "30 2 * * *", "Europe/Berlin", "2026-10-25 02:10 +0100,2026-10-26 02:30 +0100"},
		{"after the repeated hour", "0 3 * * *", "Europe/Berlin", "2026-10-24 03:00 +0200,2026-10-25 03:00 +0100"},
		{"wildcard in spring", "30 * * * *", "Europe/Berlin", "2026-03-29 01:30 +0100,2026-03-29 03:30 +0200"},
		{"wildcard in autumn", "30 * * * *", "Europe/Berlin", "2026-10-25 02:30 +0200,2026-10-25 02:30 +0100,2026-10-25 03:30 +0100"},
	} {
		s := schedule.MustParse(schedule.MustParse(test.expr, test.zone).Cron())
		times := strings.Split(test.times, ",")
		at, err := time.Parse(layout, times[0])
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range times[1:] {
			if at = s.Next(at); at.Format(layout) != want {
				t.Errorf("%s: got %s, want %s", test.name, at.Format(layout), want)
			}
		}
	}
}

// Older releases read only the short names, and both spellings are one schedule.
func TestFullNamesAreAbbreviated(t *testing.T) {
	if expr, _ := schedule.MustParse("0 0 * march-June,september saturday,sunday", "").Cron(); expr != "0 0 * mar-Jun,sep sat,sun" {
		t.Errorf("the expression is %q", expr)
	}
}

func TestErrorNamesTheFieldAndItsValues(t *testing.T) {
	for expr, want := range map[string]string{
		"H 2 * * *":       `minute "H": use * or 0-59`,
		"*/0 2 * * *":     `minute "*/0": use * or 0-59`,
		"0 2am * * *":     `hour "2am": use * or 0-23`,
		"0 2 15W * *":     `day "15W": use *, 1-31 or L`,
		"0 2 LW * *":      `day "LW": use *, 1-31 or L`,
		"0 2 * sept *":    `month "sept": use *, 1-12 or a name`,
		"0 2 * * 5L":      `weekday "5L": use *, 0-7, a name, or 0#1 for the first Sunday`,
		"0 2 * * 0#6":     `weekday "0#6": use *, 0-7, a name, or 0#1 for the first Sunday`,
		"0 2 * * 5#L":     `weekday "5#L": use *, 0-7, a name, or 0#1 for the first Sunday`,
		"0 2 * * sundays": `weekday "sundays": use *, 0-7, a name, or 0#1 for the first Sunday`,
	} {
		want = fmt.Sprintf("invalid schedule %q: %s; a field can also be a list (1,3), a range (1-5) or a step (*/2)", expr, want)
		if _, err := schedule.Parse(expr, ""); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestParseRejects(t *testing.T) {
	for _, test := range []struct{ expr, zone, want string }{
		{"", "", "five fields"},
		{"0 0 2 * * *", "", "five fields"},
		{"@every 1h", "", "five fields"},
		{"@reboot", "", "five fields"},
		{"0 25 * * *", "", "25"},
		{"0 0 30 2 *", "", "never"},
		{"0 0 1 1 *", "", "180 days"},
		{"0 0 * 1,4,7,10 1#5", "", "180 days"}, // not in every year
		{"CRON_TZ=UTC 0 2 * * *", "", "separately"},
		{strings.Repeat("1,", 100) + "1 * * * *", "", "200 bytes"},
		{"@daily", "Mars/Olympus", "time zone"},
		{"@daily", "Local", "time zone"},
	} {
		if _, err := schedule.Parse(test.expr, test.zone); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("Parse(%q, %q) = %v, want an error with %q", test.expr, test.zone, err, test.want)
		}
	}
}

func TestSchedulesAgreeIfTheirTimesDo(t *testing.T) {
	winter := time.Date(2026, time.January, 5, 12, 0, 0, 0, time.UTC) // a Monday
	summer := winter.AddDate(0, 6, 0)
	for _, c := range []struct {
		inUTC, other, zone string
		at                 time.Time
		want               bool
	}{
		{inUTC: "0 0 * * *", other: "@daily", zone: "Etc/UTC", at: winter, want: true},
		{inUTC: "0 2 * * 1-5", other: "00 02 * * MON-FRI", at: winter, want: true},
		{inUTC: "0 9 1-7 * */7", other: "0 9 * * 0#1", at: winter, want: true},
		{inUTC: "*/15 * * * *", other: "*/15 * * * *", zone: "Asia/Kolkata", at: winter, want: true},
		{inUTC: "0 * * * *", other: "0 * * * *", zone: "Europe/Berlin", at: summer, want: true},
		{inUTC: "0 2 * * *", other: "0 3 * * *", zone: "Europe/Berlin", at: winter, want: true},
		{inUTC: "0 2 * * *", other: "0 3 * * *", zone: "Europe/Berlin", at: summer},
		{inUTC: "0 2 * * *", other: "0 2 * * *", zone: "Europe/Berlin", at: winter},
		{inUTC: "0 * * * *", other: "0 * * * *", zone: "Asia/Kolkata", at: winter},
		{inUTC: "* * * * *", other: "* * * * 1-5", at: winter},
		{inUTC: "0 2 * * *", other: "0 2 1-30 * *", at: winter},
		{inUTC: "0 2 * * *", other: "0 2 * 1-11 *", at: winter},
		{inUTC: "0 2 * * *", other: "0,1 2 * * *", at: winter},
		{inUTC: "0,5 2 * * 1", other: "0,5,10 2 * * 1", at: winter},
		{inUTC: "0 2 1 * *", other: "0 2,3 1 * *", at: winter},
		{inUTC: "0 2 1 * *", other: "0,30 2 1 * *", at: summer},
		{inUTC: "0 2 * * *", other: "0 2 * * *", zone: "Mars/Olympus", at: winter},
	} {
		if got := schedule.MustParse(c.inUTC, "UTC").Agrees(c.other, c.zone, c.at); got != c.want {
			t.Errorf("on %v, %q in UTC agrees with %q in %q: %v, want %v", c.at, c.inUTC, c.other, c.zone, got, c.want)
		}
	}
}

func TestIntervalsAgreeAcrossDaylightSavingChanges(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/Santiago"} {
		other := schedule.MustParse("*/30 * * * *", zone)
		change := other.Next(time.Date(2026, time.January, 5, 0, 0, 0, 0, time.UTC))
		for range 2 {
			_, change = change.ZoneBounds()
			for _, distance := range []time.Duration{-time.Hour, -time.Minute, 0, time.Hour} {
				at := change.Add(distance)
				if !other.Agrees("0,30 * * * *", "UTC", at) {
					t.Errorf("at %v, every half hour in %s differs from every half hour in UTC", at, zone)
				}
			}
		}
	}
}
