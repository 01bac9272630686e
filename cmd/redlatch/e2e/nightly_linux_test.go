package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// rulesMutex protects the shared server's pg_hba.conf.
var rulesMutex sync.Mutex

// passwordRole creates a role that must log in with the password, and a database that it owns.
func passwordRole(t *testing.T, role, password, db string) {
	server := database()
	rulesMutex.Lock()
	defer rulesMutex.Unlock()
	server.Query(fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s'", role, password))
	server.Query(fmt.Sprintf("CREATE DATABASE %s OWNER %s", db, role))
	rules := strings.TrimSpace(server.Query("SHOW hba_file"))
	replaceFile(t, rules, "host all "+role+" all scram-sha-256\n"+contentsOf(t, rules))
	server.Query("SELECT pg_reload_conf()")
	servertest.Eventually(t, waitTimeout, "the server to require the password", func() bool {
		return start(t, fmt.Sprintf("postgres://%s@%s/%s", role, server.Addr(), db), "who", "x").code() == codeDenied
	})
}

func TestNightlyRecipeWithStepAndBackgroundWork(t *testing.T) {
	t.Parallel()
	page := contentsOf(t, "../../../docs/command/cron.md")
	line := regexp.MustCompile(`(?m)^0 2 \* \* \* (.*)$`).FindStringSubmatch(page)
	url := regexp.MustCompile("postgres://app:PASSWORD@db-1/shop").FindString(page)
	if line == nil || url == "" {
		t.Fatal("docs/command/cron.md lacks the crontab line or the PostgreSQL URL")
	}
	passwordRole(t, "app", "pass-Word9", "shop")
	url = strings.NewReplacer("PASSWORD", "pass-Word9", "db-1", database().Addr()).Replace(url)

	// cron runs the line for a script that has a step and then starts an upload in the background.
	dir := t.TempDir()
	script := fileWith(t, binary+" run nightly/export -- touch exported || exit\necho written\n(sleep 0.7; "+binary+" is-held -q nightly/report && touch uploaded) &\n")
	command := strings.NewReplacer("/usr/local/bin/redlatch", binary, "/srv/report.sh", "sh "+script).Replace(line[1])
	p := &proc{t: t, cmd: exec.Command("sh", "-c", "exec "+command+" 2>&1"), ended: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env = dir, environ(urlVariable+"="+url, clockVariable+"=2025-06-01T02:00:00Z")
	p.run()
	if mail := p.want(0).out.String(); mail != "written\n" {
		t.Errorf("cron mails %q, want only the script's output", mail)
	}
	for _, file := range []string{"exported", "uploaded"} {
		if _, err := os.Stat(filepath.Join(dir, file)); err != nil {
			t.Errorf("a part of the script did not run: %v", err)
		}
	}
}

func TestTryingTheNightlyRecipeLeavesNoAlert(t *testing.T) {
	t.Parallel()
	page, store := contentsOf(t, "../../../docs/command/cron.md"), "file:"+t.TempDir()
	line := regexp.MustCompile(`(?m)^0 2 \* \* \* (.*)$`).FindStringSubmatch(page)
	flag := regexp.MustCompile("To try the line.*`(--.*?)`").FindStringSubmatch(page)
	if line == nil || flag == nil {
		t.Fatal("docs/command/cron.md lacks the crontab line or the flag for trying it")
	}
	command := strings.NewReplacer("/usr/local/bin/redlatch", binary, "nightly/report", flag[1]+" trial", "/srv/report.sh", "echo tried").Replace(line[1])
	p := &proc{t: t, cmd: exec.Command("sh", "-c", command), ended: make(chan struct{})}
	p.cmd.Env = environ(urlVariable+"="+store, clockVariable+"=2025-06-01T11:00:00Z")
	p.run()
	wantContains(t, p.want(0).out.String(), "tried")
	if jobs := jobsOf(t, store); len(jobs) != 0 {
		t.Errorf("the trial is monitored: %+v", jobs)
	}
}

// backupHost returns a function that runs a command line, as each host's cron would, in a directory
// that the hosts share. pg_dump prints a row, or fails if the file "failing" exists.
func backupHost(t *testing.T) func(line string) *proc {
	dir, store := t.TempDir(), "file:"+t.TempDir()
	dump := "[ ! -e failing ] && echo row\n"
	if err := os.WriteFile(filepath.Join(dir, "dump"), []byte(dump), 0o644); err != nil {
		t.Fatal(err)
	}
	programs := strings.NewReplacer("redlatch", binary, "pg_dump", "sh dump")
	return func(line string) *proc {
		p := &proc{t: t, cmd: exec.Command("sh", "-c", programs.Replace(line)), ended: make(chan struct{})}
		p.cmd.Dir, p.cmd.Env = dir, environ(urlVariable+"="+store, clockVariable+"=2025-06-01T02:00:00Z")
		p.run()
		return p
	}
}

func TestBackupExampleSurvivesAFailedDumpAndHostsThatSkip(t *testing.T) {
	t.Parallel()
	line := regexp.MustCompile(`redlatch once .*pg_dump.*`).FindString(contentsOf(t, "../../../docs/command/cron.md"))
	if line == "" {
		t.Fatal("docs/command/cron.md lacks the pipeline")
	}
	run := backupHost(t)
	run("touch failing && echo previous | gzip > shop.gz").want(0)
	run(line).want(1)
	run("gzip -d < shop.gz").wantOutput("previous")
	run("rm failing").want(0)
	for range 3 {
		run(line).want(0)
	}
	run("gzip -d < shop.gz").wantOutput("row")
}
