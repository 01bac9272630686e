package period

import (
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/schedule"
)

// Expect holds the settings that say when a job must succeed.
type Expect struct {
	Every  time.Duration
	At     string // a cron expression, which takes precedence over Every
	Zone   string
	Within time.Duration
}

// IsSet reports whether there is an interval or a schedule.
func (e Expect) IsSet() bool { return e.Every > 0 || e.At != "" }

// Parse returns the expectation to record. Zone and Within apply only to a schedule.
func (e Expect) Parse() (jobstate.Expectation, error) {
	expect := jobstate.Expectation{Every: e.Every}
	if e.At != "" {
		at, err := schedule.Parse(e.At, e.Zone)
		if err != nil {
			return expect, exit.Usagef("%v", err)
		}
		expect = jobstate.Expectation{At: at, Within: e.Within}
	}
	return expect, expect.Check()
}

// MissingZone is the error for a setting that names no time zone, on a host outside UTC. The host's
// scheduler probably uses local time, so runs would be skipped.
func MissingZone(setting string) error {
	f := exit.Usagef("%s needs a time zone, because this host does not use UTC; nothing was run", setting)
	f.Hint = "pass --tz with cron's time zone on every host, or --tz UTC to keep the job's existing periods"
	return f
}

// AlwaysUTC reports whether now's time zone matches UTC throughout the coming year.
func AlwaysUTC(now time.Time) bool {
	for month := range 12 {
		if _, offset := now.AddDate(0, month, 0).Zone(); offset != 0 {
			return false
		}
	}
	return true
}
