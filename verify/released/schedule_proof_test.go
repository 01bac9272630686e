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
		cron := fmt.Sprintf("0 %d * * *", (time.Now().UTC().Hour()+12)%24) // no scheduled time passes during the test
		scheduled := func(args ...string) []string {
			return append([]string{"once", "--schedule", cron, "--tz", "UTC", "-E", "75", "-n", "job", "--"}, args...)
		}
		history := []string{"history", "--json", "job"}

		current.during(begun, scheduled("sh", "-c", "echo BEGUN; exec sleep 3600"), func(string) {
			old.want(75, "run", "job", "--", "true")
			old.until("the running job", func() bool { return strings.Contains(old.invoke(nil, history...).text, `"outcome":"running"`) })
		})
		old.holding([]string{"job"}, func() { current.want(75, scheduled("true")...) })
		current.want(3, scheduled("sh", "-c", "exit 3")...)
		current.want(0, scheduled("true")...)
		old.prints(history, `"state":"ok"`, `"late":false`, `"cron":"`+cron+`"`, `"outcome":"interrupted"`, `"exit_code":3`, `:00Z"`)

		old.want(0, "run", "--history", "job", "--", "true")
		current.prints(history, `"state":"ok"`, `"cron":"`+cron+`"`, `"exit_code":3`)
		current.want(0, scheduled("false")...) // it is still done
	})
}
