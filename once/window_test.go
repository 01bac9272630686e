package once

import (
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no zone database
)

func place(t *testing.T, name string) *time.Location {
	t.Helper()
	in, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return in
}

func TestCalendarWindows(t *testing.T) {
	berlin, kolkata, apia := place(t, "Europe/Berlin"), place(t, "Asia/Kolkata"), place(t, "Pacific/Apia")
	for _, c := range []struct {
		unit      Unit
		in        *time.Location
		at        string // UTC
		want      string
		untilNext time.Duration // from at
	}{
		{Day, nil, "2026-11-30T23:59:59Z", "2026-11-30", time.Second},
		{Day, berlin, "2026-11-30T23:59:59Z", "2026-12-01", 23*time.Hour + time.Second},
		{Day, berlin, "2026-03-28T23:00:00Z", "2026-03-29", 23 * time.Hour}, // the clocks go forward
		{Day, berlin, "2026-10-24T22:00:00Z", "2026-10-25", 25 * time.Hour}, // and back
		{Hour, berlin, "2026-10-25T00:30:00Z", "2026-10-25T02+02:00", 30 * time.Minute},
		{Hour, berlin, "2026-10-25T01:30:00Z", "2026-10-25T02+01:00", 30 * time.Minute}, // the repeated hour
		{Hour, berlin, "2026-03-29T00:59:00Z", "2026-03-29T01+01:00", time.Minute},
		{Hour, berlin, "2026-03-29T01:00:00Z", "2026-03-29T03+02:00", time.Hour}, // 02:00 is skipped
		{Hour, kolkata, "2026-01-01T00:29:59Z", "2026-01-01T05+05:30", time.Second},
		{Hour, nil, "2026-01-01T00:00:00Z", "2026-01-01T00Z", time.Hour},
		{Week, nil, "2026-12-31T12:00:00Z", "2026-W53", 3*24*time.Hour + 12*time.Hour},
		{Week, nil, "2027-01-03T23:59:59Z", "2026-W53", time.Second}, // a Sunday
		{Week, nil, "2027-01-04T00:00:00Z", "2027-W01", 7 * 24 * time.Hour},
		{Week, berlin, "2026-10-25T12:00:00Z", "2026-W43", 11 * time.Hour},
		{Month, nil, "2028-02-29T12:00:00Z", "2028-02", 12 * time.Hour},
		{Month, nil, "2026-12-31T23:00:00Z", "2026-12", time.Hour},
		{Month, berlin, "2026-10-31T22:59:00Z", "2026-10", time.Minute},
		{Day, apia, "2011-12-30T09:59:59Z", "2011-12-29", time.Second}, // there was no 30th
		{Day, apia, "2011-12-30T10:00:00Z", "2011-12-31", 24 * time.Hour},
	} {
		at, err := time.Parse(time.RFC3339, c.at)
		if err != nil {
			t.Fatal(err)
		}
		w := Per(c.unit, c.in)
		if got := w.Name(at); got != c.want {
			t.Errorf("%s: %s, want %s", c.at, got, c.want)
		}
		if next := w.Next(at); next.Sub(at) != c.untilNext {
			t.Errorf("%s (%s): the next one begins in %v, want %v", c.at, c.want, next.Sub(at), c.untilNext)
		}
		if before, after := w.Name(w.Next(at).Add(-1)), w.Name(w.Next(at)); before != c.want || after == c.want {
			t.Errorf("%s: %s just before the next one, and then %s", c.at, before, after)
		}
	}
}

// Some zones change at midnight or by half an hour. Windows must be contiguous around every change.
func TestAWindowLastsUntilTheNextOneBegins(t *testing.T) {
	for _, zone := range []string{
		"Africa/Cairo", "America/Asuncion", "America/Caracas", "America/Havana", "America/Nuuk", "America/Santiago", "America/Sao_Paulo",
		"Asia/Amman", "Asia/Beirut", "Asia/Pyongyang", "Atlantic/Azores", "Australia/Lord_Howe", "Europe/Berlin", "Pacific/Apia",
	} {
		in := place(t, zone)
		for _, change := time.Date(2011, 1, 1, 0, 0, 0, 0, in).ZoneBounds(); !change.IsZero() && change.Year() < 2037; _, change = change.ZoneBounds() {
			for off := -26 * time.Hour; off <= 26*time.Hour; off += 15 * time.Minute {
				for u := Hour; u <= Month; u++ {
					at, w := change.Add(off), Per(u, in)
					next := w.Next(at)
					if name := w.Name(at); !next.After(at) || w.Name(next.Add(-1)) != name || w.Name(next) == name {
						t.Fatalf("%s, %v: it is %s, and the next one begins at %v: %s, just before %s", zone, at, name, next, w.Name(next), w.Name(next.Add(-1)))
					}
				}
			}
		}
	}
}

// A host whose clock is off by up to Skew must find a midnight job already done.
func TestSkewedClocksShareAWindow(t *testing.T) {
	w := Per(Day, nil)
	midnight := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	for _, off := range []time.Duration{-50 * time.Minute, -2 * time.Second, 2 * time.Second, 50 * time.Minute} {
		// The job runs on a host with a correct clock. The other host reaches midnight earlier or
		// later.
		start := midnight.Add(time.Second)
		done := start.Add(2 * time.Second)
		closed := done.Add(w.sealTime(start, start, done))
		if there := midnight.Add(24*time.Hour - time.Second).Add(-off); w.Lock("x", there.Add(off)) == w.Lock("x", start) && there.After(closed) {
			t.Errorf("a host that is %v off repeats the job at %v", off, there)
		}
		if closed.After(midnight.Add(48 * time.Hour)) {
			t.Errorf("sealed until %v", closed)
		}
	}
	// A run that continues past midnight belongs to the day on which it began.
	late := midnight.Add(-time.Minute)
	if got := w.sealTime(late, late, midnight.Add(time.Hour)); got != Skew {
		t.Errorf("sealed for %v", got)
	}
}
