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

func TestParseRejects(t *testing.T) {
	for _, test := range []struct{ expr, zone, want string }{
		{"", "", "five fields"},
		{"0 0 2 * * *", "", "five fields"},
		{"@every 1h", "", "five fields"},
		{"@reboot", "", "five fields"},
		{"0 25 * * *", "", "25"},
		{"0 0 30 2 *", "", "never"},
		{"0 0 1 1 *", "", "180 days"},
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
