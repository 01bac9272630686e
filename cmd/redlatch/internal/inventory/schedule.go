package inventory

import (
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/schedule"
)

// ParseSchedule is the [jobstate.Parser] of everything that reads histories.
func ParseSchedule(expr, zone string) (jobstate.Schedule, error) { return schedule.Parse(expr, zone) }
