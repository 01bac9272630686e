package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/schedule"
)

const repository = "../../.."

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	cronVariable = regexp.MustCompile(`^(\w+) *= *(.*)$`)
	cronEntry    = regexp.MustCompile(`(?m)^ *(@[a-z]+|[\d*][\d*/,-]* +[\d*][\d*/,-]*(?: +[\w*/,#-]+){3}) +(\S.*)$`)
	cronJob      = regexp.MustCompile(`[\w./]*/\w+\.sh\b`)
	cronZone     = regexp.MustCompile(`--tz (\S+)`)
)

// privateHost runs its arguments with the installed files of the directory $0, and with its own
// temporary and default lock directories.
const privateHost = `
for dir in /var/lib /var/tmp /run; do mount -t tmpfs none $dir; done
mkdir -m 1777 /run/lock
mkdir -m 700 /run/jobs
mount --bind "$0/bin" /usr/local/bin
mount --bind "$0/srv" /srv
exec env -i "$@"`

// cronHost is a machine on which redlatch and the manual's scripts are installed.
type cronHost struct {
	t   *testing.T
	dir string
}

func newCronHost(t *testing.T) cronHost {
	h := cronHost{t, t.TempDir()}
	for _, dir := range []string{"bin", "srv", "tools"} {
		if err := os.Mkdir(filepath.Join(h.dir, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	h.link("bin/redlatch", binary)
	h.link("tools/curl", "curl")
	h.link("tools/jq", "jq")
	return h
}

func (h cronHost) link(path, program string) {
	target, err := exec.LookPath(program)
	if err == nil {
		err = os.Symlink(target, filepath.Join(h.dir, path))
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

// install writes a script to bin, which is /usr/local/bin, or to srv, which is /srv.
func (h cronHost) install(path, script string) {
	// A process that another test forks meanwhile would inherit this process's descriptor of the
	// file, and make it busy.
	write := exec.Command("sh", "-c", `cat >"$0" && chmod +x "$0"`, filepath.Join(h.dir, path))
	write.Stdin = strings.NewReader(script)
	if out, err := write.CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
}

// shell starts a command at the given time, with cron's environment and the given variables.
func (h cronHost) shell(now time.Time, variables []string, command, input string) *proc {
	// The directory tools has the programs that a distribution installs in /usr/bin.
	defaults := []string{
		"PATH=/usr/bin:/bin:" + filepath.Join(h.dir, "tools"), "SHELL=/bin/sh", "HOME=" + h.dir, "LOGNAME=jobs",
		"TZ=" + now.Location().String(), clockVariable + "=" + now.Format(time.RFC3339),
	}
	args := slices.Concat([]string{"--mount", "sh", "-ec", privateHost, h.dir}, defaults, variables, []string{"/bin/sh", "-c", command})
	p := &proc{t: h.t, cmd: unshare(args...), ended: make(chan struct{})}
	p.cmd.Env, p.cmd.Dir, p.cmd.Stdin = environ(), h.dir, strings.NewReader(input)
	p.run()
	return p
}

// crontab is a parsed crontab.
type crontab struct {
	variables []string
	entries   []crontabEntry
}

type crontabEntry struct {
	times          *schedule.Schedule
	zone           *time.Location
	command, input string
}

// parseCrontab reads text as cron does. Variables are not expanded, and the first unescaped % of an
// entry ends its command. The manual requires --tz to be cron's zone.
func parseCrontab(t *testing.T, text string) (c crontab) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if m := cronVariable.FindStringSubmatch(line); m != nil {
			c.variables = append(c.variables, m[1]+"="+strings.Trim(m[2], `"'`))
			continue
		}
		m := cronEntry.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("cron rejects the line %q", line)
		}
		zoneName := "UTC"
		if flag := cronZone.FindStringSubmatch(line); flag != nil {
			zoneName = flag[1]
		}
		zone, err := time.LoadLocation(zoneName)
		if err != nil {
			t.Fatal(err)
		}
		command, input, _ := strings.Cut(strings.NewReplacer(`\%`, "%", "%", "\n").Replace(m[2]), "\n")
		c.entries = append(c.entries, crontabEntry{schedule.MustParse(m[1], zoneName), zone, command, input})
	}
	return c
}

// manualCrontabs returns each code block that has a crontab entry, by page and line.
func manualCrontabs(t *testing.T) map[string]string {
	var pages []string
	err := filepath.WalkDir(filepath.Join(repository, "docs"), func(path string, _ os.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	found := make(map[string]string)
	for _, page := range append(pages, filepath.Join(repository, "README.md")) {
		text := contentsOf(t, page)
		for _, m := range codeBlock.FindAllStringSubmatchIndex(text, -1) {
			language, block := text[m[2]:m[3]], text[m[4]:m[5]]
			startsRedlatch := func(entry string) bool { return strings.Contains(entry, "redlatch ") }
			if language == "crontab" || slices.ContainsFunc(cronEntry.FindAllString(block, -1), startsRedlatch) {
				found[fmt.Sprintf("%s:%d", filepath.Base(page), strings.Count(text[:m[0]], "\n")+1)] = block
			}
		}
	}
	return found
}

// manualBlock returns the page's only code block that contains the given text.
func manualBlock(t *testing.T, page, containing string) string {
	t.Helper()
	var found []string
	for _, m := range codeBlock.FindAllStringSubmatch(contentsOf(t, filepath.Join(repository, page)), -1) {
		if strings.Contains(m[2], containing) {
			found = append(found, m[2])
		}
	}
	if len(found) != 1 {
		t.Fatalf("%s has %d code blocks with %q, want 1", page, len(found), containing)
	}
	return found[0]
}

// Only the addresses of servers differ from the pages. The test's PostgreSQL server has no TLS.
func TestEveryCrontabRunsOnTwoHosts(t *testing.T) {
	t.Parallel()
	crontabs := manualCrontabs(t)
	if len(crontabs) == 0 {
		t.Fatal("no crontabs were found")
	}
	passwordRole(t, "cron", "token-1", "cron")
	for place, text := range crontabs {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			var posts atomic.Int64
			webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { posts.Add(1) }))
			defer webhook.Close()
			c := parseCrontab(t, strings.NewReplacer(
				"redis-1:6379", servertest.Redis(t, servertest.RedisConfig{}).Addr(),
				"app@db/shop?sslmode=verify-full", "cron@"+database().Addr()+"/cron?sslmode=disable",
				"https://notify.example.com", webhook.URL,
			).Replace(text))
			wantLocalServers(t, c)

			jobs, runs := cronJob.FindAllString(text, -1), fileWith(t, "")
			hosts := []cronHost{newCronHost(t), newCronHost(t)}
			for _, h := range hosts {
				h.install("bin/refresh-token", contentsOf(t, tokenScript))
				h.install("bin/print-token", "#!/bin/sh\necho token-1\n")
				for _, job := range jobs {
					h.install("srv/"+filepath.Base(job), fmt.Sprintf("#!/bin/sh\necho \"$0\" >>%q\n", runs))
				}
			}
			for _, entry := range c.entries {
				runOnHosts(t, hosts, c.variables, entry)
			}

			if ran := strings.Fields(contentsOf(t, runs)); !slices.Equal(ran, jobs) {
				t.Errorf("the hosts ran %q, want %q", ran, jobs)
			}
			// A crontab without a job is a monitor, which must report the empty store.
			if len(jobs) == 0 && posts.Load() != int64(len(hosts)) {
				t.Errorf("%d notifications, want one from each host", posts.Load())
			}
		})
	}
}

// wantLocalServers stops the test before a new crontab contacts a server that it has not started.
func wantLocalServers(t *testing.T, c crontab) {
	t.Helper()
	for _, url := range regexp.MustCompile(`\w+://\S+`).FindAllString(fmt.Sprint(c), -1) {
		if !strings.Contains(url, "127.0.0.1:") {
			t.Fatalf("the test has no server for %s", url)
		}
	}
}

// runOnHosts starts an entry on all hosts at one of its times. Each must succeed without mail.
func runOnHosts(t *testing.T, hosts []cronHost, variables []string, entry crontabEntry) {
	t.Helper()
	now := entry.times.Next(time.Date(2025, time.June, 1, 0, 0, 0, 0, time.UTC)).In(entry.zone)
	var started []*proc
	for _, h := range hosts {
		started = append(started, h.shell(now, variables, entry.command, entry.input))
	}
	for _, p := range started {
		code := p.code()
		if mail := p.out.String() + p.err.String(); code != 0 || mail != "" {
			t.Errorf("%s: exit code %d, mail %q", entry.command, code, mail)
		}
	}
}

// The unit is run as the crontab that it is equivalent to.
func TestSystemdUnitRunsOnTwoHosts(t *testing.T) {
	t.Parallel()
	units := contentsOf(t, repository+"/packaging/nightly-report.timer") + contentsOf(t, repository+"/packaging/nightly-report.service")
	m := regexp.MustCompile(`(?ms)^OnCalendar=\*-\*-\* 0?(\d+):00:00 UTC$.*^Environment=REDLATCH_URL=redis://.*^ExecStart=/usr/bin/([^\n%$]*)$`).FindStringSubmatch(units)
	if m == nil {
		t.Fatal("the units lack a daily time in UTC, a store or a command")
	}
	times, command := "0 "+m[1]+" * * *", "/usr/local/bin/"+m[2]
	wantContains(t, command, "--schedule '"+times+"' --tz UTC")

	runs, hosts := fileWith(t, ""), []cronHost{newCronHost(t), newCronHost(t)}
	for _, h := range hosts {
		h.install("bin/report", fmt.Sprintf("#!/bin/sh\necho ran >>%q\n", runs))
	}
	runOnHosts(t, hosts, []string{urlVariable + "=" + redisURL(t)}, parseCrontab(t, times+" "+command).entries[0])
	if ran := contentsOf(t, runs); ran != "ran\n" {
		t.Errorf("runs %q, want one", ran)
	}
}
