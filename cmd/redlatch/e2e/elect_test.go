//go:build unix

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// leaderScript returns a command that logs its start and end, and is slow to exit. It may be
// signaled before it has logged anything.
func leaderScript(log, who string) string {
	return fmt.Sprintf(`end() { sleep 0.2; echo "%[2]s ends" >>%[1]s; exit 0; }
		trap told=1 TERM INT
		echo "%[2]s begins" >>%[1]s
		trap end TERM INT
		[ -z "$told" ] || end
		while :; do sleep 1; done`, log, who)
}

// logLines returns the lines of a log.
func logLines(t *testing.T, log string) []string {
	t.Helper()
	text, err := os.ReadFile(log)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
}

// checkNoOverlap fails if a leader started before its predecessor ended.
func checkNoOverlap(t *testing.T, lines []string) {
	t.Helper()
	for i := 0; i < len(lines); i += 2 {
		who, begins := strings.CutSuffix(lines[i], " begins")
		if !begins || i+1 < len(lines) && lines[i+1] != who+" ends" {
			t.Errorf("leaders overlap: %q", lines)
			return
		}
	}
}

// A leader releases its one-hour lease when it is terminated and, on stores with notifications,
// when it is asked to resign.
func TestLeaderHandoffDoesNotWaitForExpiry(t *testing.T) {
	t.Parallel()
	eachNotifier(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "log")
		candidates := make(map[string]*proc)
		for _, who := range []string{"a", "b", "c"} {
			candidates[who] = start(t, store, "elect", "--ttl", "1h", "--grace", "10m", "--id", who, "--advertise", who+":80", "-c", leaderScript(log, who), "x")
			candidates[who].waitFor(&candidates[who].err, map[bool]string{true: "elected leader of x", false: "waiting for x"}[who == "a"])
		}
		leader := func(n int) string { // returns the nth leader
			var line string
			servertest.Eventually(t, waitTimeout, fmt.Sprintf("leader %d", n), func() bool {
				if lines := logLines(t, log); len(lines) > 2*n {
					line = lines[2*n]
				}
				return line != ""
			})
			return strings.TrimSuffix(line, " begins")
		}
		first := leader(0)
		p := start(t, store, "resign", "--json", "x").want(0)
		if doc := document(t, p.out.String()); doc["schema"] != "redlatch.leader/v1" || doc["lock"] != "x" || doc["name"] != first || doc["advertise"] != first+":80" {
			t.Errorf("the leader was %s, but resign reported %v", first, doc)
		}
		second := leader(1)
		candidates[second].signal(syscall.SIGTERM)
		candidates[second].want(0) // the command's exit code
		if third := leader(2); third == second {
			t.Errorf("%s is still the leader after exiting", third)
		}
		for _, c := range candidates {
			if c != candidates[second] {
				c.signal(syscall.SIGINT)
				if got := c.code(); got != 0 && got != 128+int(syscall.SIGINT) {
					t.Errorf("exit code %d; output = %q", got, c.err.String())
				}
			}
		}
		checkNoOverlap(t, logLines(t, log))
		wantContains(t, start(t, store, "resign", "x").want(0).err.String(), "x has no leader")
	})
}

// A partitioned leader stops its command before another is elected, then campaigns again.
func TestPartitionedLeader(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	wire := relay.Start(t, server.Addr())
	log := filepath.Join(t.TempDir(), "log")
	flags := []string{"elect", "--ttl", "33s", "--grace", "10s"}
	cut := start(t, "redis://"+wire.Addr(), append(flags, "-c", leaderScript(log, "cut"), "x")...)
	cut.waitFor(&cut.err, "elected leader of x")
	other := start(t, server.URL(), append(flags, "-c", leaderScript(log, "other"), "x")...)
	other.waitFor(&other.err, "waiting for x")
	wire.Blackhole(true)
	wire.Cut() // also close established connections
	other.waitFor(&other.err, "elected leader of x")
	cut.waitFor(&cut.err, "LOST x after")
	wire.Blackhole(false)
	servertest.Eventually(t, waitTimeout, "the first one to lead again", func() bool {
		if strings.Count(other.err.String(), "elected leader of x") > strings.Count(other.err.String(), "LOST") {
			start(t, server.URL(), "resign", "x").want(0)
		}
		return strings.Count(cut.err.String(), "elected leader of x") > 1
	})
	for _, p := range []*proc{cut, other} {
		p.signal(syscall.SIGTERM)
		p.code()
	}
	checkNoOverlap(t, logLines(t, log))
}

// A killed leader's command is gone before another leader is elected.
func TestAKilledLeader(t *testing.T) {
	t.Parallel()
	eachQueue(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "log")
		first := start(t, store, "elect", "--ttl", "33s", "--grace", "10s", "-c", leaderScript(log, "first"), "x")
		first.waitFor(&first.err, "elected leader of x")
		next := start(t, store, "elect", "-c", leaderScript(log, "next"), "x")
		next.waitFor(&next.err, "waiting for x")
		servertest.Eventually(t, waitTimeout, "the first one's command", func() bool { return logLines(t, log)[0] != "" })
		if err := first.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		servertest.Eventually(t, waitTimeout, "the next one's command", func() bool { return len(logLines(t, log)) == 3 })
		checkNoOverlap(t, logLines(t, log))
	})
}

// The exit of a process left by an earlier term must not be mistaken for the command's exit.
func TestElectCampaignsAgainAfterFailure(t *testing.T) {
	t.Parallel()
	for _, guard := range []string{"--no-guard=false", "--no-guard"} {
		t.Run(guard, func(t *testing.T) {
			t.Parallel()
			count := filepath.Join(t.TempDir(), "count")
			store := "file:" + t.TempDir()
			p := start(t, store, "elect", guard, "-c", `echo x >>`+count+`; n=$(wc -l <`+count+`); setsid sleep 4 >/dev/null 2>&1 & [ "$(wc -l <`+count+`)" -gt 2 ] || exit 3`, "x").want(0)
			if n := strings.Count(p.err.String(), "sh exited with code 3; campaigning for x again in"); n != 2 {
				t.Errorf("output = %q, want two failures in three runs", p.err.String())
			}
			start(t, store, "is-held", "x").want(codeFree)
		})
	}
}

func TestOneTerm(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	store := server.URL()
	start(t, store, "elect", "--once", "x", "--", "sh", "-c", "exit 3").want(3)
	wantContains(t, start(t, store, "elect", "--once", "--on-elected", "exit 4", "x", "--", "false").want(4).err.String(), "--on-elected exited with code 4")
	start(t, store, "elect", "x", "--", "sh", "-c", "kill -INT $$").want(130) // like Ctrl-C, which only the command receives
	bare, works := start(t, store, "elect", "--once", "bare"), start(t, store, "elect", "--once", "works", "--", "sleep", "100")
	for name, p := range map[string]*proc{"bare": bare, "works": works} {
		p.waitFor(&p.err, "elected leader of "+name)
		do(t, server, "DEL lock:"+name)
	}
	wantContains(t, bare.want(codeLost).err.String(), "LOST bare after")
	wantContains(t, works.want(codeLost).err.String(), "LOST works after")
	p := start(t, store, "elect", "--json", "--once", "x", "--", "true").want(0)
	if doc := document(t, p.err.String()); doc["schema"] != runSchema || doc["outcome"] != "ran" {
		t.Errorf("result = %v", doc)
	}
}

// Hooks run in order, first under the lock and then after its release.
func TestLeaderHooks(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	store := "file:" + t.TempDir()
	say := func(text string) string {
		return `echo ` + text + ` $(` + binary + ` is-held x && echo held) >>` + log
	}
	start(t, store, "elect", "--on-elected", say("elected"), "--on-lost", say("lost"), "-c", say("works"), "x").want(0)
	if got := strings.Join(logLines(t, log), ","); got != "elected held,works held,lost" {
		t.Errorf("what happened: %s", got)
	}
	// Without a command, it remains leader until it is signaled.
	p := start(t, store, "elect", "--on-elected", say("again"), "--on-lost", say("over"), "x")
	p.waitFor(&p.err, "elected leader of x")
	servertest.Eventually(t, waitTimeout, "the hook", func() bool { return len(logLines(t, log)) == 4 })
	start(t, store, "is-held", "x").want(0)
	p.signal(syscall.SIGTERM)
	if code := p.code(); code != 128+int(syscall.SIGTERM) && code != 0 { // a hook that is still running supplies its own exit code
		t.Errorf("exit code %d; output = %q", code, p.err.String())
	}
	if got := strings.Join(logLines(t, log)[3:], ","); got != "again held,over" {
		t.Errorf("what happened: %s", got)
	}
}

func TestLeaderSignals(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	leader := start(t, store, "elect", "--grace", "0.3", "x", "--", "sh", "-c", `trap 'echo one' USR1; trap '' TERM; echo started; while :; do sleep 1; done`)
	leader.waitFor(&leader.out, "started")
	follower := start(t, store, "elect", "x", "--", "true")
	follower.waitFor(&follower.err, "waiting for x")
	follower.signal(syscall.SIGUSR1) // a signal sent to all candidates is meant for the leader's command
	leader.signal(syscall.SIGUSR1)
	leader.waitFor(&leader.out, "one")
	leader.signal(syscall.SIGTERM)
	leader.want(137) // killed after ignoring the signal
	follower.want(0)
}

func TestObserve(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		text, stream := start(t, store, "elect", "--observe", "x"), start(t, store, "elect", "--observe", "--json", "x")
		text.waitFor(&text.out, "x: no leader\n")
		stream.waitFor(&stream.out, `"name":""`)
		leader := start(t, store, "elect", "--id", evil, "--advertise", "10.0.0.7:80\x1b", "x")
		text.waitFor(&text.out, " leads at 10.0.0.7:80")
		stream.waitFor(&stream.out, `"advertise":"10.0.0.7:80`)
		leader.signal(syscall.SIGTERM)
		leader.want(128 + int(syscall.SIGTERM))
		servertest.Eventually(t, waitTimeout, "the end of the term to be observed", func() bool { return strings.HasSuffix(text.out.String(), "no leader\n") })
		if strings.ContainsAny(text.out.String(), "\x1b\u202e") {
			t.Errorf("untrusted text is not escaped: %q", text.out.String())
		}
		for _, p := range []*proc{text, stream} {
			p.signal(syscall.SIGINT)
			p.want(128 + int(syscall.SIGINT))
		}
		for line := range strings.Lines(stream.out.String()) {
			if doc := document(t, line); doc["schema"] != "redlatch.leader/v1" || doc["lock"] != "x" || doc["observed_at"] == nil {
				t.Errorf("output = %v", doc)
			}
		}
	})
	start(t, "redis://127.0.0.1:1", "elect", "--observe", "x").want(codeUnavailable)
}

func TestQuietCandidateWarnsOncePerOutage(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	wire := relay.Start(t, server.Addr())
	wire.Refuse(true)
	p := start(t, "redis://"+wire.Addr(), "elect", "--quiet", "--ttl", "1h", "x", "--", "true")
	p.waitFor(&p.err, "still retrying")
	wire.Refuse(false)
	if out := p.want(0).err.String(); strings.Count(out, "\n") != 1 {
		t.Errorf("output = %q, want one warning", out)
	}
}

func TestObserveSurvivesOutage(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	p := start(t, server.URL(), "elect", "--observe", "x")
	p.waitFor(&p.out, "no leader")
	server.Stop()
	p.waitFor(&p.out, "leader unknown; the previous leader may still be active")
	server.Continue()
	servertest.Eventually(t, waitTimeout, "the observer to recover", func() bool { return strings.HasSuffix(p.out.String(), "no leader\n") })
}

func TestLeaderStatusOverHTTP(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	site := regexp.MustCompile(`http://127\.0\.0\.1:[0-9]+`)
	candidate := func(id string) (*proc, string) {
		p := start(t, store, "elect", "--http", "0", "--id", id, "--advertise", id+":80", "x")
		p.waitFor(&p.err, "reports the leader")
		return p, site.FindString(p.err.String())
	}
	ask := func(url string) (int, string) {
		answer, err := http.Get(url)
		if err != nil {
			return 0, err.Error()
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Error(err)
		}
		return answer.StatusCode, string(text)
	}
	a, siteA := candidate("a")
	a.waitFor(&a.err, "elected leader of x, fence")
	b, siteB := candidate("b")
	b.waitFor(&b.err, "waiting for x")
	leads := func(site string) int { code, _ := ask(site + "/leader"); return code }
	servertest.Eventually(t, waitTimeout, "a to lead", func() bool { return leads(siteA) == 200 }) // the message slightly precedes the status change
	if code := leads(siteB); code != 503 {
		t.Errorf("status of follower b = %d", code)
	}
	for site, here := range map[string]bool{siteA: true, siteB: false} {
		code, text := ask(site + "/")
		doc := document(t, text)
		if code != 200 || doc["name"] != "a" || doc["advertise"] != "a:80" || doc["here"] != here || (doc["until"] != nil) != here || doc["fence"].(float64) < 1e15 {
			t.Errorf("%s printed %d, %v", site, code, doc)
		}
	}
	if code, _ := ask(siteA + "/nothing"); code != 404 {
		t.Errorf("status of an unknown path = %d", code)
	}
	wantContains(t, start(t, store, "elect", "--http", strings.TrimPrefix(siteA, "http://"), "y", "--", "true").want(codeUsage).err.String(), "--http", "a free port")
	a.signal(syscall.SIGTERM)
	a.want(128 + int(syscall.SIGTERM))
	servertest.Eventually(t, waitTimeout, "b to lead", func() bool { return leads(siteB) == 200 })
}

func TestElectRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		acquired(t, store, "--ttl", "1h", "--owner", "ann", "x")
		wantContains(t, start(t, store, "resign", "x").want(codeHeld).err.String(), "x is not an election", "held by ann", suggestion(store, "break", "x"))
		start(t, store, "is-held", "x").want(0)
	})
	for _, c := range []struct{ args, message string }{
		{"elect", "the lock name is missing"},
		{"elect --observe", "the lock name is missing"},
		{"elect x --http 7651", "must come before the lock name"},
		{"elect --wait 5 x", "unknown flag --wait"},
		{"elect --ttl 10s --grace 5s x", "3 x (5s + 1s)"},
		{"elect --http nowhere x", "--http"},
	} {
		wantContains(t, start(t, "mem:", strings.Fields(c.args)...).want(codeUsage).err.String(), c.message)
	}
	start(t, "mem:", "elect", "x", "--", "no-such-command-here").want(127)
	// The on-lost setting for run is not executed as a hook, and the owner is the candidate's ID.
	file := filepath.Join(t.TempDir(), "config.toml")
	if err := os.WriteFile(file, []byte("[defaults]\non_lost = \"kill\"\nowner = \"me\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := start(t, "mem:", "--config", file, "elect", "x", "--", "sh", "-c", "echo $REDLATCH_OWNER").want(0)
	if p.out.String() != "me\n" || strings.Contains(p.err.String(), "on-lost") {
		t.Errorf("stdout %q, stderr %q", p.out.String(), p.err.String())
	}
}
