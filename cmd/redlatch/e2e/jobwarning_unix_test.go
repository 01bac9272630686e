//go:build unix

package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// runPython runs a statement that uses the package, and returns its standard error.
func runPython(t *testing.T, store, statement string) string {
	t.Helper()
	cmd := exec.Command("python3", "-c", "import contextlib, redlatch\n"+statement)
	cmd.Env = environ(urlVariable+"="+store, "REDLATCH_BIN="+binary, "PYTHONPATH=../../../python/src")
	p := &proc{t: t, cmd: cmd, ended: make(chan struct{})}
	p.run()
	return p.want(0).err.String()
}

func TestReplacedScheduleWarns(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	run := func(at string) *proc {
		return start(t, store, "run", "-q", "--chronic", "--tz", "UTC", "--expect-at", at, "backup", "true").want(0)
	}
	run("0 2 * * 1-5").wantSilent()
	wantContains(t, run("0 4 * * 0,6").err.String(), `"0 2 * * 1-5"`, `"0 4 * * 0,6"`, "one schedule")
	wantContains(t, runPython(t, store, `with redlatch.lock("backup", expect_at="0 2 * * 1-5"): pass`), `"0 4 * * 0,6"`, "one schedule")
}

func TestEquivalentSchedulesReplaceEachOtherSilently(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	run := func(job, at, zone string) *proc {
		return start(t, store, "run", "-q", "--tz", zone, "--expect-at", at, job, "true").want(0)
	}
	for _, zone := range []string{"UTC", "Europe/Berlin", "Asia/Kolkata"} {
		run("poll", "*/5 * * * *", zone).wantSilent()
	}
	run("backup", "0 0 * * *", "UTC").wantSilent()
	run("backup", "@daily", "Etc/UTC").wantSilent()
	if output := runPython(t, store, `with redlatch.lock("backup", expect_at="0 9 * * *", tz="Asia/Tokyo"): pass`); output != "" {
		t.Errorf("Python printed %q", output)
	}

	// A fleet with these two schedules runs the job twice a day.
	warning := run("backup", "0 9 * * *", "UTC").err.String()
	wantContains(t, warning, "Asia/Tokyo", "the same expression and time zone")
	if strings.Contains(warning, "two names") {
		t.Errorf("the advice would repeat the job: %s", warning)
	}
}

func TestSkipJustBeforeIntervalEndsWarns(t *testing.T) {
	t.Parallel()
	for name, skip := range map[string]func(store string) string{
		"command": func(store string) string {
			return start(t, store, "once", "-q", "--every", "1h", "job", "true").want(0).err.String()
		},
		"python": func(store string) string {
			return runPython(t, store, `with contextlib.suppress(redlatch.AlreadyDone), redlatch.once("job", every=3600): pass`)
		},
	} {
		servertest.RetryIfSlow(t, 30*time.Second, func() error {
			store := "file:" + t.TempDir()
			start(t, store, "once", "--every", "30s", "job", "true").want(0) // like the last 30 s of an hour
			if messages := skip(store); !strings.Contains(messages, "shorter than") {
				return fmt.Errorf("%s: messages = %q, want a warning", name, messages)
			}
			return nil
		})
	}
}

func TestSucceededPeriodIsNotLate(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "once", "--per", "month", "--tz", "UTC", "--expect-at", "* * * * *", "--expect-within", "1s", "command", "true").want(0)
	runPython(t, store, `with redlatch.once("python", per="month", expect_at="* * * * *", expect_within=1): pass`)
	for _, name := range []string{"command", "python"} {
		wantContains(t, start(t, store, "history", "--json", name).want(0).out.String(), `-01T00:00:01`)
	}
}
