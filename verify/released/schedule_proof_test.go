//go:build proof

package released

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// v0.5 has no once --schedule. It reads the histories of scheduled jobs, and their runs and its own
// exclude each other.
func TestReleaseWorksBesideScheduledRuns(t *testing.T) {
	previous := slices.DeleteFunc(slices.Clone(releases), func(r release) bool { return r.commit != "51183d5a" })
	if len(previous) != 1 {
		t.Fatal("v0.5 is not a release")
	}
	eachReleasedStore(t, previous, func(t *testing.T, r release, url string) {
		current, old := newCaller(t, command(t), url, r.commit), newCaller(t, r.command(t), url, r.commit)
		cron := distantSchedule()
		scheduled := func(command ...string) []string { return scheduledRun(cron, command...) }
		history := []string{"history", "--json", scheduledJob}

		current.during(begun, scheduled("sh", "-c", "echo BEGUN; exec sleep 3600"), func(string) {
			old.want(75, "run", scheduledJob, "--", "true")
			old.until("the running job", func() bool { return strings.Contains(old.invoke(nil, history...).text, `"outcome":"running"`) })
		})
		old.holding([]string{scheduledJob}, func() { current.want(75, scheduled("true")...) })
		current.want(3, scheduled("sh", "-c", "exit 3")...)
		current.want(0, scheduled("true")...)
		old.prints(history, `"state":"ok"`, `"late":false`, `"cron":"`+cron+`"`, `"outcome":"interrupted"`, `"exit_code":3`, `:00Z"`)

		old.want(0, "run", "--history", scheduledJob, "--", "true")
		current.prints(history, `"state":"ok"`, `"cron":"`+cron+`"`, `"exit_code":3`)
		current.want(0, scheduled("false")...) // it is still done
	})
}

// eachStoreWithScheduledRuns runs test on the stores of v0.6, with its command and the current one.
// v0.6 is the first release that has once --schedule.
func eachStoreWithScheduledRuns(t *testing.T, test func(current, old caller)) {
	first := slices.IndexFunc(releases, func(r release) bool { return r.scheduledRuns })
	eachReleasedStore(t, releases[first:first+1], func(t *testing.T, r release, url string) {
		test(newCaller(t, command(t), url, r.commit), newCaller(t, r.command(t), url, r.commit))
	})
}

// v0.6 does not read zone records, so they must not change the names that one zone uses.
func TestReleaseSharesScheduledTimesInItsZone(t *testing.T) {
	const done = 9
	hour := (time.Now().UTC().Hour() + 12) % 24 // no scheduled time passes during the test
	in := func(zone string, offset int) func(args ...string) []string {
		cron := fmt.Sprintf("0 %d * * *", (hour+offset)%24)
		return func(args ...string) []string {
			return append([]string{"once", "--schedule", cron, "--tz", zone, "-E", "75", "--done-exit-code", "9", "-n"}, args...)
		}
	}
	tokyo, utc := in("Asia/Tokyo", 9), in("UTC", 0)
	eachStoreWithScheduledRuns(t, func(current, old caller) {
		for i, scheduled := range []func(...string) []string{tokyo, utc} {
			for j, hosts := range [][2]caller{{current, old}, {old, current}} {
				first, second, job := hosts[0], hosts[1], fmt.Sprint("job", i, j)
				first.want(0, scheduled(job, "true")...)
				second.want(done, scheduled(job, "true")...)
				second.want(0, scheduled("--status", "--require-success", job)...)
				second.want(0, scheduled("--reset", "--yes", job)...)
				first.want(0, scheduled(job, "true")...)
			}
		}

		current.want(0, tokyo("zones", "true")...)
		current.want(done, utc("zones", "true")...)
		old.want(done, tokyo("zones", "true")...)
		if listing := old.want(0, "ls").text; strings.Contains(listing, "~redlatch") {
			old.t.Errorf("v0.6 lists a zone record: %s", listing)
		}
	})
}

// v0.6 cannot parse L or 0#1. It reads the rest of such a history, with an interval as its expectation.
func TestReleaseReadsHistoryWithNewerSchedule(t *testing.T) {
	eachStoreWithScheduledRuns(t, func(current, old caller) {
		for job, cron := range map[string]string{"last": "0 23 L * *", "first": "0 9 * * 0#1", "named": "0 9 * * sunday"} {
			history := []string{"history", "--json", job}
			record := []string{"run", "--expect-at", cron, "--tz", "UTC", job, "--", "true"}
			stored := `"cron":"` + strings.TrimSuffix(cron, "day") + `"`
			current.want(0, record...)
			old.prints(history, `"state":"ok"`, `"late":false`, `"outcome":"ok"`)
			old.want(0, "history", "--late", "--failed", job) // it fails for a job without an expectation
			current.prints(history, stored)

			old.want(0, "run", "--history", job, "--", "true")
			current.want(0, "history", "--late", "--failed", job)
			current.want(0, record...)
			current.prints(history, stored)
		}
	})
}
