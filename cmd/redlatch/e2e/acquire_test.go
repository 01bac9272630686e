//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// acquired acquires a lock and returns its token. args can override the TTL.
func acquired(t *testing.T, store string, args ...string) string {
	t.Helper()
	p := start(t, store, append([]string{"acquire", "--ttl", longTTL}, args...)...).want(0)
	token := strings.TrimSuffix(p.out.String(), "\n")
	if token == "" || strings.ContainsAny(token, " \n") || p.err.String() != "" {
		t.Fatalf("acquire: stdout %q, stderr %q", p.out.String(), p.err.String())
	}
	return token
}

// withInput runs redlatch with the given standard input.
func withInput(t *testing.T, store, input string, args ...string) *proc {
	t.Helper()
	p := &proc{t: t, cmd: exec.Command(binary, args...), ended: make(chan struct{})}
	p.cmd.Env, p.cmd.Stdin = environ(urlVariable+"="+store), strings.NewReader(input)
	p.run()
	return p
}

func withToken(t *testing.T, store, token string, args ...string) *proc {
	t.Helper()
	return startEnv(t, environ(urlVariable+"="+store, tokenVariable+"="+token), args...)
}

func TestAcquireRenewRelease(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		first := startEnv(t, environ(urlVariable+"="+store), "acquire", "--ttl", "1h", "--owner", "me", "--note", "by hand", "jobs/x").want(0)
		token := strings.TrimSpace(first.out.String())
		wantContains(t, start(t, store, "who", "jobs/x").want(0).out.String(), "jobs/x is HELD", "holder   me", "note     by hand", fmt.Sprintf("pid %d", os.Getpid()))
		wantContains(t, start(t, store, "acquire", "--ttl", longTTL, "jobs/x").want(codeHeld).err.String(), "jobs/x is held by me", "-w 10m")
		start(t, store, "acquire", "--ttl", longTTL, "-E", "3", "jobs/x").want(3)
		waited := start(t, store, "acquire", "--ttl", longTTL, "-w", shortWait, "jobs/x").want(codeHeld)
		wantContains(t, waited.err.String(), "waiting for jobs/x - held by me", "gave up after 5s")

		for _, renew := range []*proc{
			start(t, store, "renew", "--ttl", "2h", "jobs/x", token),
			withToken(t, store, token, "renew", "jobs/x"),
			withInput(t, store, token+"\n", "renew", "jobs/x", "-"),
		} {
			if renew.want(0); renew.out.String()+renew.err.String() != "" {
				t.Errorf("renew printed %q and %q", renew.out.String(), renew.err.String())
			}
		}
		doc := document(t, start(t, store, "renew", "--json", "--ttl", "30m", "jobs/x", token).want(0).out.String())
		if doc["schema"] != "redlatch.hold/v1" || doc["name"] != "jobs/x" || doc["owner"] != "me" || doc["token"] != nil || doc["fence"].(float64) < 1e15 {
			t.Errorf("renew printed %v", doc)
		}
		h := document(t, start(t, store, "who", "--json", "jobs/x").want(0).out.String())["holders"].([]any)[0].(map[string]any)
		if left := h["ttl_left_ms"].(float64); left < 1.9*3600_000 {
			t.Errorf("a shorter renewal reduced the lease to %v ms", left)
		}

		if p := start(t, store, "release", "jobs/x", token).want(0); p.out.String()+p.err.String() != "" {
			t.Errorf("release printed %q and %q", p.out.String(), p.err.String())
		}
		start(t, store, "is-held", "jobs/x").want(codeFree)
		again := start(t, store, "release", "jobs/x", token).want(0)
		wantContains(t, again.err.String(), "was no longer held")
		doc = document(t, start(t, store, "release", "--json", "jobs/x", token).want(0).out.String())
		if doc["schema"] != "redlatch.release/v1" || doc["outcome"] != "not_held" {
			t.Errorf("release printed %v", doc)
		}
		lost := start(t, store, "renew", "jobs/x", token).want(codeLost)
		wantContains(t, lost.err.String(), "is no longer held: it was released, expired, or deleted", suggestion(store, "who", "jobs/x"))

		other := acquired(t, store, "--owner", "other", "jobs/x")
		wantContains(t, start(t, store, "renew", "jobs/x", token).want(codeLost).err.String(), "other")
		p := start(t, store, "release", "jobs/x", token).want(codeHeld)
		wantContains(t, p.err.String(), "not held with this token, but by other", "nothing was released")
		if said := lost.err.String() + p.err.String(); strings.Contains(said, token[:22]) || strings.Contains(said, other[:22]) {
			t.Errorf("message contains a token: %q", said)
		}
		withToken(t, store, other, "release", "jobs/x").want(0)
		start(t, store, "is-held", "jobs/x").want(codeFree)
	})
}

func TestTruncatedTokenIsRejected(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		token := acquired(t, store, "--ttl", "1h", "--owner", "me", "x")
		cut := token[:len(token)-1]
		wantContains(t, start(t, store, "renew", "x", cut).want(codeLost).err.String(), "x is not held with this token, but by me")
		wantContains(t, start(t, store, "release", "x", cut).want(codeHeld).err.String(), "x is not held with this token, but by me", "nothing was released")
		start(t, store, "is-held", "x").want(0)
		start(t, store, "release", "x", token).want(0)
		start(t, store, "is-held", "x").want(codeFree)
	})
}

func TestSharedLockReleasedTwice(t *testing.T) {
	t.Parallel()
	eachQueue(t, func(t *testing.T, store string) {
		for i, flags := range [][]string{{"--shared"}, {"--slots", "3"}} {
			name := fmt.Sprint("x", i)
			take := append([]string{"--ttl", "1h", name}, flags...)
			acquired(t, store, take...)
			token := acquired(t, store, take...)
			acquired(t, store, take...)
			start(t, store, "release", name, token).want(0)
			wantContains(t, start(t, store, "release", name, token).want(0).err.String(), name+" was no longer held")
			wantContains(t, start(t, store, "renew", name, token).want(codeLost).err.String(), "is no longer held: it was released, expired, or deleted")
		}
	})
}

func TestAcquiredLockExpires(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		const ttl = 2 * time.Second // a grant that arrives after its lease has ended is an error
		began := time.Now()
		token := acquired(t, store, "--ttl", ttl.String(), "x")
		next := acquired(t, store, "-w", "10m", "--ttl", longTTL, "-q", "x")
		if early := ttl - time.Since(began); early > 0 {
			t.Errorf("the next holder acquired the lock %v before the lease expired", early)
		}
		wantContains(t, start(t, store, "renew", "x", token).want(codeLost).err.String(), "x is not held with this token, but by")
		withInput(t, store, next, "release", "x", "-").want(0)
	})
}

func TestSignalInterruptsAcquire(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		token := acquired(t, store, "--ttl", "1h", "x")
		p := start(t, store, "acquire", "--ttl", longTTL, "-w", "forever", "x")
		p.waitFor(&p.err, "waiting for x").signal(syscall.SIGTERM)
		if p.want(128 + int(syscall.SIGTERM)); p.out.String() != "" {
			t.Errorf("output = %q", p.out.String())
		}
		start(t, store, "release", "x", token).want(0)
		start(t, store, "is-held", "x").want(codeFree)
	})
}

func TestAcquireExportInShell(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		script := `
			eval "$("$REDLATCH" acquire --export --ttl 1h --owner "o'brien" "a b")" || exit
			echo "$REDLATCH_LOCK|$REDLATCH_OWNER|$REDLATCH_HELD|$REDLATCH_TTL_MS|$REDLATCH_FENCE"
			"$REDLATCH" renew "a b" && echo renewed
			"$REDLATCH" release other; echo "other $?"
			(eval "$("$REDLATCH" acquire --export --ttl 1h "a b" 2>/dev/null)") ; echo "second $?"
			"$REDLATCH" release "a b"; echo "released $?"
			"$REDLATCH" is-held "a b"; echo "held $?"`
		out := shellRun(t, store, script)
		wantContains(t, out, "a b|o'brien|1|3600000|", "renewed\n", "other 64\n", "second 75\n", "released 0\n", "held 1\n")
	})
}

func shellRun(t *testing.T, store, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-c", script)
	cmd.Env = environ(urlVariable+"="+store, "REDLATCH="+binary)
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%v, having printed %q", err, out)
	}
	return string(out)
}

// Without the token, the caller could never release the lock.
func TestAcquireReleasesIfTokenCannotBePrinted(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		full, err = os.Open(os.DevNull) // a read-only file also fails writes
	}
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	cmd := exec.Command(binary, "acquire", "--ttl", "1h", "x")
	cmd.Env, cmd.Stdout = environ(urlVariable+"="+store), full
	_ = cmd.Run()
	if code := cmd.ProcessState.ExitCode(); code != codeInternal {
		t.Errorf("exit code %d", code)
	}
	start(t, store, "is-held", "x").want(codeFree)
}

// Each subcommand distinguishes an unavailable store from a held lock and from denied access.
func TestSubcommandsWithUnavailableStore(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "Sw0rdfish-77"})
	token := acquired(t, server.URL(), "x")
	for _, c := range []struct {
		store string
		code  int
		kind  string
	}{
		{"redis://127.0.0.1:1", codeUnavailable, "unavailable"},
		{"redis://:Wr0ng@" + server.Addr(), codeDenied, "denied"},
		{"redis://" + server.Addr(), codeDenied, "denied"},
		{"file:/dev/null/x", codeUnavailable, "unavailable"},
	} {
		for _, args := range [][]string{
			{"acquire", "--ttl", longTTL, "x"}, {"acquire", "--ttl", longTTL, "-w", shortWait, "x"}, {"renew", "x", token}, {"release", "x", token}, {"wait", "x"},
			{"hold", "--for", "1m", "x"}, {"hold", "--end", "x"},
		} {
			p := start(t, c.store, append(args, "--json")...).want(c.code)
			if e, _ := document(t, p.err.String())["error"].(map[string]any); e["code"] != c.kind {
				t.Errorf("%s, %q: %v", c.store, args, e)
			}
			if p.out.String() != "" || strings.Contains(p.err.String(), token[:22]) || strings.Contains(p.err.String(), "Wr0ng") {
				t.Errorf("%s, %q: stdout %q, stderr %q", c.store, args, p.out.String(), p.err.String())
			}
		}
	}
}

func TestInvalidArgumentsFailBeforeConnecting(t *testing.T) {
	t.Parallel()
	store := "file:" + filepath.Join(t.TempDir(), "locks")
	for _, c := range []struct {
		args    []string
		message string
	}{
		{[]string{"acquire"}, "the lock name is missing"},
		{[]string{"acquire", "a", "b"}, "expected one name"},
		{[]string{"acquire", "--ttl", "1m", "/a"}, "/a"},
		{[]string{"acquire", "-n", "-w", "1", "a"}, "mutually exclusive"},
		{[]string{"acquire", "--json", "--export", "a"}, "mutually exclusive"},
		{[]string{"acquire", "--ttl", "soon", "a"}, "invalid duration"},
		{[]string{"acquire", "-E", "600", "a"}, "from 0 to 255"},
		{[]string{"acquire", "-E", "0", "a"}, "use a nonzero exit code"},
		{[]string{"hold", "-E", "0", "--for", "1h", "a"}, "use a nonzero exit code"},
		{[]string{"acquire", "--for-pid", "0x", "a"}, "for-pid"},
		{[]string{"acquire", "--for-pid", "-4", "a"}, "invalid process ID"},
		{[]string{"acquire", "--for-pid", "0", "a"}, "invalid process ID"},
		{[]string{"acquire", "--for-pid", "999999999", "a"}, "no such process"},
		{[]string{"acquire", "--label", "x", "a"}, "key=value"},
		{[]string{"acquire", "--ttl", "1ms", "a"}, "TTL"},
		{[]string{"renew", "a"}, "the token is missing"},
		{[]string{"renew", "a", ""}, "the token is empty"},
		{[]string{"renew", "a", "gibberish"}, "not a redlatch token"},
		{[]string{"release", "a", "gibberish"}, "not a redlatch token"},
		{[]string{"release", "a", "b", "c"}, "expected a name and a token"},
		{[]string{"hold", "--end", "--for", "1h", "a"}, "mutually exclusive"},
		{[]string{"wait", "--timeout", "x", "a"}, "invalid duration"},
		{[]string{"aquire", "a"}, "did you mean redlatch acquire?"},
	} {
		wantContains(t, start(t, store, c.args...).want(codeUsage).err.String(), c.message)
	}
}

// A default TTL would end the lock during a script that takes longer.
func TestAcquireNeedsATTLOrAProcess(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		parameter, variable, config, flags string
		code                               int
	}{
		"nothing":            {code: codeUsage},
		"another lock's TTL": {config: "[locks.y]\nttl = '10m'", code: codeUsage},
		"--ttl":              {flags: "--ttl 10m"},
		"--for-pid":          {flags: "--for-pid " + strconv.Itoa(os.Getpid())},
		"URL":                {parameter: "ttl=10m"},
		"environment":        {variable: "REDLATCH_TTL=10m"},
		"configuration":      {config: "[locks.x]\nttl = '10m'"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := redisURL(t, strings.Fields(c.parameter)...)
			env := configured(t, c.config, append(strings.Fields(c.variable), urlVariable+"="+store)...)
			p := startEnv(t, env, strings.Fields("acquire x "+c.flags)...).want(c.code)
			if c.code == 0 {
				start(t, store, "release", "x", strings.TrimSpace(p.out.String())).want(0)
				return
			}
			wantContains(t, p.err.String(), "needs --ttl or --for-pid", "--for-pid $$", "--ttl 10m")
			start(t, store, "is-held", "x").want(codeFree)
		})
	}
}

// The documented idiom must stop a script even if redlatch is killed or is not in PATH. Nothing is
// printed in those cases, and eval of an empty string succeeds.
func TestDocumentedScriptsFailWithoutRedlatch(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/command/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for where, text := range map[string]string{
		"docs/command/README.md": string(page), "acquire": start(t, "", "acquire", "--help").want(0).out.String(),
		"flock": start(t, "", "flock", "9").want(codeUsage).err.String(),
	} {
		line := regexp.MustCompile(`[a-z]+[=" ]+\$\(redlatch acquire.*--export .*(exit|"\$lock")`).FindString(text)
		if line == "" {
			t.Errorf("%s does not mention --export", where)
		}
		p := exec.Command("/bin/sh", "-c", line+"\necho goes on")
		p.Env = []string{"PATH=/nowhere"}
		if out, _ := p.Output(); len(out) > 0 {
			t.Errorf("%s: %s\n%s", where, line, out)
		}
	}
}

// eval "$(redlatch acquire --export x)"
//
// exit must stop the script after any kind of failure.
func TestExportPropagatesEveryFailure(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	for args, set := range map[string]string{
		"acquire --export x --owner no-ttl": "", "acquire --ttl 1m --export a//b": "", "acquire --export": "", "acquire --export --tll 5 x": "", "acquire --ttl soon --export x": "", "aquire --export x": "",
		"--store env:NOWHERE acquire --export x": "", "acquire --export x": "REDLATCH_TTL=soon", "acquire --export=true x": "REDLATCH_LOG=loud",
	} {
		p := exec.Command("sh", "-c", `eval "$("$REDLATCH" `+args+`)"`)
		p.Env = append(environ(urlVariable+"="+store, "REDLATCH="+binary), set)
		if _ = p.Run(); p.ProcessState.ExitCode() < codeUsage {
			t.Errorf("%s %s: eval exited with %d", set, args, p.ProcessState.ExitCode())
		}
	}
	// An --export among the command's own arguments must not produce shell code.
	if p := start(t, store, "run", "a//b", "--", "acquire", "--export").want(codeUsage); p.out.String() != "" {
		t.Errorf("run printed %q", p.out.String())
	}
}
