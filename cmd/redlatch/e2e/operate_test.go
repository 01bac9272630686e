//go:build unix

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// checkOperatorTasks answers an operator's three questions on a store, in a namespace of its own.
// The tests that start other kinds of server call it too.
func checkOperatorTasks(t *testing.T, store string) {
	t.Helper()
	command := func(verb string, args ...string) *proc {
		return start(t, store, append([]string{verb, "--namespace", "site"}, args...)...)
	}
	// A list of names may lag behind the latest write.
	shows := func(verb string, parts ...string) {
		t.Helper()
		servertest.Eventually(t, waitTimeout, fmt.Sprintf("%q from %s", parts, verb), func() bool {
			out := command(verb).want(0).out.String()
			return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) })
		})
	}

	// Did last night's job run?
	command("once", "--per", "day", "--expect", "25h", "nightly/report", "true").want(0)
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	shows("history", "nightly/report  ok", host[:min(len(host), 32)])
	command("history", "--late", "nightly/report").want(0)

	// Stop the jobs for maintenance.
	holder := command("run", "--owner", "cron@web-1", "nightly/slow", "sh", "-c", "echo started; exec sleep 600")
	holder.waitFor(&holder.out, "started")
	shows("ls", "nightly/slow")
	wantContains(t, command("pause", "nightly/", "--for", "2h", "--reason", "upgrade", "--owner", "ann").want(0).err.String(),
		"2 known jobs: nightly/report, nightly/slow", "still running: nightly/slow")
	wantContains(t, command("run", "nightly/other", "false").want(codeHeld).err.String(), "paused by ann (upgrade)")
	shows("ls", ",paused", "PAUSED", "upgrade")
	wantContains(t, command("who", "nightly/report").want(0).out.String(), "paused   by ann (upgrade)")
	command("resume", "nightly/").want(0)
	command("run", "-w", "forever", "nightly/other", "true").want(0)

	// Who broke the lock? The reader has no log file.
	command("break", "--yes", "--reason", "stuck on NFS", "--owner", "bob@bastion", "nightly/slow").want(0)
	shows("audit", "pause", "resume", "break", "bob@bastion", "held by cron@web-1", "stuck on NFS")
	_ = holder.cmd.Process.Signal(syscall.SIGTERM) // some stores report a break only at the next renewal
	holder.want(codeLost)
}

func TestOperatorTasks(t *testing.T) {
	t.Parallel()
	t.Run("file", func(t *testing.T) { t.Parallel(); checkOperatorTasks(t, "file:"+t.TempDir()) })
	for _, plain := range []string{"plain=false", "plain=true"} {
		t.Run("redis with the ACL from doctor, "+plain, func(t *testing.T) {
			t.Parallel()
			checkOperatorTasks(t, asNewUser(t, redisURL(t, plain), ""))
		})
	}
}

// asNewUser creates a user on the shared server with the ACL that doctor prints, followed by rules,
// and returns the store's URL for that user.
func asNewUser(t *testing.T, store, rules string) string {
	t.Helper()
	store = strings.Replace(store, "://", fmt.Sprintf("://u%d:secret@", storeCount.Add(1)), 1)
	acl := strings.TrimSpace(start(t, store, "doctor", "--acl", "-q").want(0).out.String())
	do(t, shared, strings.TrimSpace(strings.Replace(acl, "PASSWORD", "secret", 1)+" "+rules))
	return store
}

// wantSilent checks that the command printed nothing, so that cron would send no mail.
func (p *proc) wantSilent() {
	p.t.Helper()
	if text := p.out.String() + p.err.String(); text != "" {
		p.t.Errorf("%q printed %q, want nothing", p.args, text)
	}
}

func TestUserWithoutAccessToRecordsRunsJobsSilently(t *testing.T) {
	t.Parallel()
	const ownNames = "resetkeys ~*:team/*"
	for _, plain := range []string{"plain=false", "plain=true"} {
		store := redisURL(t, plain)
		user := asNewUser(t, store, ownNames)
		start(t, store, "pause", "team/", "--for", "1h").want(0)
		start(t, user, "once", "--per", "day", "--tz", "UTC", "team/a", "sh", "-c", "exit 7").want(7).wantSilent()
		wantContains(t, start(t, user, "run", "-v", "--history", "team/b", "true").want(0).err.String(), "cannot check whether", "cannot record")
		wantContains(t, start(t, user, "run", "--expect", "25h", "team/b", "true").want(0).err.String(), "cannot record")
		start(t, user, "hold", "-q", "--for", "1h", "team/c").want(0).wantSilent()
		if text := start(t, user, "hold", "--json", "--for", "1h", "team/d").want(0).err.String(); text != "" {
			t.Errorf("hold --json printed the message %q", text)
		}
		start(t, user, "who", "team/c").want(0)
		wantContains(t, start(t, user, "break", "--yes", "--reason", "r", "team/c").want(0).err.String(), "not recorded in the shared audit trail")
		start(t, user, "pause", "team/", "--for", "1h").want(codeDenied)
		start(t, user, "history", "--late", "team/a").want(codeDenied)

		start(t, asNewUser(t, store, ownNames+" ~*~redlatch/*"), "run", "team/b", "true").want(codeHeld)
	}
}

func TestRecordsAreHiddenAndProtected(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "run", "--history", "nightly/a", "true").want(0)
	start(t, store, "pause", "nightly/", "--for", "1h").want(0)
	start(t, store, "pause", "--namespace", "prod", "x", "--for", "1h").want(0)
	start(t, store, "ls", "-o", "name").want(0).wantSilent()

	start(t, store, "hold", "--for", "1h", "zzz").want(0)
	for verb, want := range map[string]string{"who": "zzz\n:", "history": "nightly/a\nzzz\n:", "resume": "nightly/\n:"} {
		servertest.Eventually(t, waitTimeout, "the completions of "+verb, func() bool { // completion has a short timeout
			return strings.HasPrefix(start(t, store, "__complete", verb, "").want(0).out.String(), want)
		})
	}
	for _, line := range []string{
		"break --yes --now --reason r ~redlatch/pause.1",
		"once --every 1h --reset --yes prod/~redlatch/pause.1",
		"once --namespace ~redlatch --every 1h --reset --yes pause.1",
		"hold --for 1h ~redlatch/pause.0",
		"run ~redlatch/pause.0 true",
	} {
		wantContains(t, start(t, store, strings.Fields(line)...).want(codeUsage).err.String(), "is reserved")
	}
}

func TestOperatorCommandsRejectBadInput(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for line, want := range map[string]string{
		"pause":                    "name is missing",
		"pause x":                  "--for is missing",
		"pause x --for 400d":       "365",
		"pause / --for 1h":         "is empty",
		"pause nightly/* --for 1h": "such as nightly/",
		"pause x --for 1h --reason " + strings.Repeat("x", 600): "limit",
		"resume a b":                             "expected one name",
		"history --forget":                       "name of a job",
		"history --forget --late a":              "cannot be combined",
		"history --limit 0":                      "not positive",
		"run --expect 200d x true":               "out of range",
		"run --expect 1h --history=false x true": "mutually exclusive",
	} {
		wantContains(t, start(t, store, strings.Fields(line)...).want(codeUsage).err.String(), want)
	}
	wantContains(t, start(t, store, "audit").want(0).err.String(), "no records")
}
