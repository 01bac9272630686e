//go:build linux && proof

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// privateCron runs Debian's cron in new namespaces, where it sees only the crontab in the directory
// $1. $0 is redlatch. fakeroot lets cron set its groups in a user namespace.
const privateCron = `
PATH=$PATH:/usr/sbin
cron=$(command -v cron) fakeroot=$(command -v fakeroot)
for dir in /run /etc/cron.d /etc/pam.d /var/spool/cron /usr/local/bin /srv; do
	mount -t tmpfs -o mode=755 none $dir
done
mount --bind /dev/null /etc/crontab
printf '%s required pam_permit.so\n' auth account session >/etc/pam.d/cron
mkdir -m 700 /var/spool/cron/crontabs
install -m 600 "$1/crontab" /var/spool/cron/crontabs/root
install "$1/report.sh" /srv/report.sh
ln -s "$0" /usr/local/bin/redlatch
exec "$fakeroot" "$cron" -f -L 0`

// cronFiles are the programs that cron runs in the directory DIR. The shell records what cron would
// mail, and each exit code. The report fails the first time.
var cronFiles = map[string]string{
	"shell": `#!/bin/sh
/bin/sh "$@" >>DIR/mail 2>&1
echo $? >>DIR/codes`,
	"report.sh": `#!/bin/sh
echo start >>DIR/runs
sleep 2
echo end >>DIR/runs
if mkdir DIR/failed 2>/dev/null; then echo disk full; exit 3; fi`,
	"mail": "", "codes": "", "runs": "",
}

// The three entries stand for three machines. Only the schedule and the store differ from the page.
func TestCrontabRecipeUnderCron(t *testing.T) {
	t.Parallel()
	recipe := regexp.MustCompile("(?m)^```crontab\nREDLATCH_URL=.*\n(.*\n)```").FindStringSubmatch(contentsOf(t, "../../../docs/command/cron.md"))
	if recipe == nil || strings.Count(recipe[1], nightlyCron) != 2 {
		t.Fatal("docs/command/cron.md lacks the crontab")
	}
	entries := strings.Repeat(strings.ReplaceAll(recipe[1], nightlyCron, "* * * * *"), 3)
	for kind, url := range map[string]func(*testing.T) string{"redis": func(t *testing.T) string { return redisURL(t) }, "postgres": postgresURL} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			store := url(t)
			read := startCron(t, urlVariable+"="+store+"\n"+entries)
			servertest.Eventually(t, 3*time.Minute, "two minutes of runs", func() bool { return len(strings.Fields(read("codes"))) >= 6 })

			if codes := read("codes"); strings.Count(codes, "3\n") != 1 || strings.Count(codes, "0\n") != 5 {
				t.Errorf("exit codes %q, want one 3 and five 0", codes)
			}
			const failureMail = "disk full\nredlatch: nightly/report: report.sh exited with code 3\n"
			if runs, mail := read("runs"), read("mail"); runs != strings.Repeat("start\nend\n", 3) || mail != failureMail {
				t.Errorf("runs %q, want three in turn; mail %q, want only the failure's output", runs, mail)
			}
			job := jobsOf(t, store, "nightly/report")[0]
			if job.State != "ok" || job.Schedule == nil || len(job.Runs) != 3 {
				t.Fatalf("history: %+v", job)
			}
			second, takeover, failure := *job.Runs[0].Period, *job.Runs[1].Period, *job.Runs[2].Period
			if takeover != failure || second == takeover {
				t.Errorf("the failure is for %s, and the successes are for %s and %s", failure, takeover, second)
			}
		})
	}
}

// startCron starts a cron daemon, and returns a function that reads one of its cronFiles.
func startCron(t *testing.T, crontab string) (read func(file string) string) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range cronFiles {
		write(name, strings.ReplaceAll(text, "DIR", dir))
	}
	write("crontab", "SHELL="+filepath.Join(dir, "shell")+"\n"+crontab)

	daemon := &proc{t: t, cmd: unshare("--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-ec", privateCron, binary, dir), ended: make(chan struct{})}
	daemon.cmd.Env = environ()
	daemon.run()
	t.Cleanup(func() { _ = daemon.cmd.Process.Kill() }) // unshare ignores TERM, and KILL ends the namespace
	return func(file string) string {
		select {
		case <-daemon.ended:
			t.Fatalf("cron has exited; .ci/deps all installs what it needs: %s", daemon.err.String())
		default:
		}
		return contentsOf(t, filepath.Join(dir, file))
	}
}
