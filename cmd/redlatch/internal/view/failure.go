package view

import (
	"slices"
	"strconv"
	"strings"

	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// FailureText says why a run needs attention, in printable text.
func FailureText(r *jobstate.Run) string {
	switch reason := lease.Printable(r.Reason); {
	case r.Outcome == jobstate.Succeeded && r.BackgroundStopped:
		return "It left background processes, which redlatch tried to stop; see --wait-background"
	case r.ExitCode != 0 && reason != "":
		return "Exit code " + strconv.Itoa(r.ExitCode) + ": " + reason
	case r.ExitCode != 0:
		return "Exit code " + strconv.Itoa(r.ExitCode)
	case reason != "":
		return reason
	case r.Outcome == jobstate.Abandoned:
		return "Abandoned: its process or host died"
	}
	return lease.Printable(string(r.Outcome))
}

// FailureSummary is like FailureText, but adds the last line of the output if there is no reason.
func FailureSummary(r *jobstate.Run) string {
	if r.Reason != "" {
		return FailureText(r)
	}
	for _, line := range slices.Backward(OutputLines(r.Output)) {
		line = strings.TrimSpace(line)
		if line != "" {
			return FailureText(r) + ": " + line
		}
	}
	return FailureText(r)
}
