//go:build unix

package e2e

import (
	"os"
	"slices"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/relay"
)

const sixHoursLate = "2025-06-01T08:00:00+02:00"

// scheduledEnding is one way in which a scheduled start can end.
type scheduledEnding struct {
	prepare  func(s *scheduledJob) // may be nil
	now      string
	order    string
	nonblock bool
	skips    []string // the languages in which the ending cannot occur

	output   string
	messages []string // in standard error; with none, it must be empty
}

// finishedElsewhere returns a step that runs the command on another host, at the scheduled time.
func finishedElsewhere(code int, args ...string) func(*scheduledJob) {
	return func(s *scheduledJob) {
		nightlyOnce(s.t, environ(urlVariable+"="+s.store), firstNight, args...).want(code)
	}
}

func runningElsewhere(s *scheduledJob) {
	j := s.start("command", firstNight, true)
	j.waitFor(&j.out, "started")
}

// The scenario "loss" covers a run that loses its lock.
var scheduledEndings = map[string]scheduledEnding{
	"success":           {now: firstNight, order: "ok", output: "started"},
	"success elsewhere": {prepare: finishedElsewhere(0, scheduledName, "true"), now: "2025-06-01T02:02:00+02:00", output: "done"},

	"off schedule and run": {
		now: sixHoursLate, order: "time", output: "started 2025-06-01T02:00+02:00",
		messages: []string{"off schedule", nightlyCron, "Europe/Berlin"},
	},
	"off schedule and done": {
		prepare: finishedElsewhere(0, scheduledName, "true"), now: sixHoursLate, output: "done",
		messages: []string{"off schedule", nightlyCron, "Europe/Berlin", "nothing was run"},
	},
	"off schedule and running": {
		prepare: runningElsewhere, now: sixHoursLate, nonblock: true, output: "held",
		messages: []string{"off schedule", "nothing was run"},
	},
	"store denies access": {
		prepare: func(s *scheduledJob) { s.store = "redis://nobody:wrong@" + shared.Addr() }, now: firstNight,
		messages: []string{"WRONGPASS"},
	},
	"failure": {now: firstNight, order: "fail", output: "started", messages: []string{"3"}},
	"kept failure": {
		prepare: finishedElsewhere(1, "--keep-failed", scheduledName, "false"), now: firstNight, output: "done", messages: []string{"failed"},
	},
	"no attempts left": {
		prepare: func(s *scheduledJob) {
			s.attempts = 1
			finishedElsewhere(1, "--attempts", "1", scheduledName, "false")(s)
		},
		now: firstNight, output: "done", messages: []string{"attempts"},
	},
	"running elsewhere": {prepare: runningElsewhere, now: firstNight, nonblock: true, output: "held", messages: []string{"held"}},
	"earlier run":       {prepare: runningElsewhere, now: secondNight, nonblock: true, output: "held", messages: []string{"was skipped"}},
	"pause": {
		prepare: func(s *scheduledJob) { start(s.t, s.store, "pause", scheduledName, "--for", "1h").want(0) },
		now:     firstNight, output: "paused", messages: []string{"paused"},
	},
}

func TestScheduledStartIsSilentOnlyIfAllIsWell(t *testing.T) {
	t.Parallel()
	for name, ending := range scheduledEndings {
		for _, language := range languages {
			if slices.Contains(ending.skips, language) {
				continue
			}
			t.Run(name+"/"+language, func(t *testing.T) {
				t.Parallel()
				s := scheduledJob{t: t, store: redisURL(t), cron: nightlyCron, zone: "Europe/Berlin"}
				if ending.prepare != nil {
					ending.prepare(&s)
				}
				j := s.start(language, ending.now, !ending.nonblock)
				if ending.order != "" {
					j.order(ending.order)
				}
				j.wantReported(ending.output, ending.messages...)
				if len(ending.messages) == 0 && j.err.String() != "" {
					t.Errorf("stderr %q, want none", j.err.String())
				}
			})
		}
	}
}

// These endings have no counterpart in Go or Python.
func TestScheduledCommandReportsWhyItDidNotSucceed(t *testing.T) {
	t.Parallel()
	env := environ(urlVariable + "=file:" + t.TempDir())
	wantContains(t, nightlyOnce(t, env, firstNight, "failed", "false").want(1).err.String(), "false exited with code 1")
	wantContains(t, nightlyOnce(t, env, firstNight, "killed", "sh", "-c", "kill -KILL $$").want(137).err.String(), "terminated by")
	wantContains(t, nightlyOnce(t, env, firstNight, "missing", "/no/such/program").want(127).err.String(), "/no/such/program")

	running := nightlyOnce(t, env, firstNight, "x", "sh", "-c", `trap 'exit 0' INT; echo started; while sleep 0.05; do :; done`)
	running.waitFor(&running.out, "started")
	running.signal(os.Interrupt)
	running.code()
	wantContains(t, running.err.String(), "has not succeeded")

	down := environ(urlVariable + "=redis://" + refusingRelay(t))
	wantContains(t, nightlyOnce(t, down, firstNight, "--retry-start", "0", "x", "true").want(codeUnavailable).err.String(), "nothing was run")
	unlocked := nightlyOnce(t, down, firstNight, "--retry-start", "0", "--on-unavailable", "run", "x", "printenv", "REDLATCH_PERIOD").want(0)
	wantContains(t, unlocked.out.String()+unlocked.err.String(), "2025-06-01T02:00+02:00\n", "WITHOUT THE LOCK")
}

func TestNoEnvHidesThePeriodOfAnEnclosingJob(t *testing.T) {
	t.Parallel()
	env := environ(urlVariable+"=file:"+t.TempDir(), "REDLATCH_PERIOD=2025-05-31T00:00Z")
	p := nightlyOnce(t, env, firstNight, "--no-env", "x", "sh", "-c", `echo "${REDLATCH_PERIOD-unset}"`).want(0)
	wantContains(t, p.out.String(), "unset")
}

func TestQuietHidesLateStart(t *testing.T) {
	t.Parallel()
	env := environ(urlVariable + "=file:" + t.TempDir())
	for range 2 { // the second start runs nothing
		if p := nightlyOnce(t, env, sixHoursLate, "-q", "x", "true").want(0); p.err.String() != "" {
			t.Errorf("stderr %q, want none", p.err.String())
		}
	}
}

// refusingRelay returns the address of a Redis server that is down.
func refusingRelay(t *testing.T) string {
	r := relay.Start(t, shared.Addr())
	r.Refuse(true)
	return r.Addr()
}
