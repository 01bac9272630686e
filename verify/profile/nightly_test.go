//go:build unix

package profile

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The file store has no server to harden, but it has namespaces.
func TestNightlyJobOnFiles(t *testing.T) {
	t.Parallel()
	checkNightlyJob(t, "file:"+filepath.Join(t.TempDir(), "locks"), "files")
}

// The five machines also race to create the table.
func TestNightlyJobOnMySQL(t *testing.T) {
	t.Parallel()
	checkNightlyJob(t, servertest.MySQL(t, servertest.MySQLConfig{}).URL(), "mysql")
}

// checkNightlyJob runs the documented crontab line on five machines at once. The job fails on its
// first attempt, so exactly one other machine must take over.
func checkNightlyJob(t *testing.T, url, namespace string) {
	line, dir := crontabCommand(t), t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 3*servertest.Patience)
	defer cancel()
	machines := make([]*exec.Cmd, 5)
	for i := range machines {
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", "exec "+line)
		cmd.Dir, cmd.WaitDelay = dir, servertest.Patience
		cmd.Env = []string{
			"PATH=/usr/bin:/bin", "HOME=" + t.TempDir(), "TZ=UTC", "REDLATCH_URL=" + url, "REDLATCH_NAMESPACE=" + namespace,
		}
		machines[i] = cmd
	}
	mails := make([]string, len(machines))
	var running sync.WaitGroup
	for i, cmd := range machines {
		running.Go(func() {
			out, err := cmd.CombinedOutput()
			mails[i] = string(out)
			if cmd.ProcessState == nil {
				t.Error(err)
			}
		})
	}
	running.Wait()

	reportLine := regexp.MustCompile(`(?m)^report .*$`) // a slow store can add warnings
	var results []string
	for i, cmd := range machines {
		results = append(results, fmt.Sprintf("%d %s", cmd.ProcessState.ExitCode(), reportLine.FindString(mails[i])))
	}
	slices.Sort(results)
	if want := []string{"0 ", "0 ", "0 ", "0 report written", "3 report failed"}; !slices.Equal(results, want) {
		t.Errorf("results = %q, want %q; output %q", results, want, mails)
	}
	// The attempts did not overlap, and none followed the success.
	const want = "start\nfailed\nstart\ndone\n"
	if log, err := os.ReadFile(filepath.Join(dir, "report.log")); err != nil || string(log) != want {
		t.Errorf("log = %q, %v; want %q", log, err, want)
	}
}

// crontabCommand returns the command of the nightly job in docs/command/cron.md, with the paths of the
// binary and the job replaced. Its hour is replaced too, so that no scheduled time passes during the test.
func crontabCommand(t *testing.T) string {
	page, err := os.ReadFile("../../docs/command/cron.md")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`(?m)^0 2 \* \* \* /usr/local/bin/redlatch (once .*) /srv/report\.sh$`).FindSubmatch(page)
	if match == nil {
		t.Fatal("docs/command/cron.md has no crontab line for the nightly job")
	}
	binary, err := command()
	if err != nil {
		t.Fatal(err)
	}
	job, err := filepath.Abs("testdata/report.sh")
	if err != nil {
		t.Fatal(err)
	}
	distant := fmt.Sprintf("'0 %d * * *'", (time.Now().UTC().Hour()+12)%24)
	return fmt.Sprintf("%q %s /bin/sh %q", binary, strings.Replace(string(match[1]), "'0 2 * * *'", distant, 1), job)
}
