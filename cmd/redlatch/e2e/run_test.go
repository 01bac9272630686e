//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"
)

func TestExitCodes(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir() // a slow server would cause a warning on stderr
	dir := t.TempDir()
	plain := filepath.Join(dir, "plain")
	if err := os.WriteFile(plain, []byte("exit 5\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(dir, "data")
	if err := os.WriteFile(data, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		why     string
		code    int
		args    string
		message string // expected on stderr; "" means no output
	}{
		{"success", 0, "run a -- true", ""},
		{"success without dashes", 0, "run a true", ""},
		{"dashes before the name", 0, "run -- a -- true", ""},
		{"dashes before the name of a string's lock", 0, "run -c true -- a", ""},
		{"dashes, and no name", 64, "run -- nice ./job.sh", "lock name is missing"},
		{"flags after the name", 7, "run a -w 5 --label=x=y -- sh -c exit${IFS}7", ""},
		{"shell string after the name", 7, "run a -c exit${IFS}7 --", ""},
		{"the command's flags are the command's", 0, "run a true -n --wait --nonsense", ""},
		{"the command's own code", 7, "run a -- sh -c exit${IFS}7", ""},
		{"the command's own 75", 75, "run -c exit${IFS}75 a", ""},
		{"a script without #!", 5, "run a -- " + plain, ""},
		{"the command was killed", 137, "run -c kill${IFS}-9${IFS}$$ a", ""},
		{"the command was terminated", 143, "run -c kill${IFS}$$ a", ""},
		{"no command", 64, "run a", "the command is missing"},
		{"no name", 64, "run", "the lock name is missing"},
		{"unknown subcommand", 64, "wo a", "did you mean redlatch who?"},
		{"a command by another name", 64, "unlock a", "redlatch release frees your own lock, and redlatch break another holder's"},
		{"no lease at all", 64, "run --ttl 0 a -- true", "--ttl: the TTL must be greater than 0"},
		{"no lease at all, for a script", 64, "acquire --ttl 0s a", "--ttl: the TTL must be greater than 0"},
		{"no lease at all, renewed", 64, "renew --ttl 0 a x", "--ttl: the TTL must be greater than 0"},
		{"a bad name", 64, "run a//b -- true", `"//"`},
		{"an empty name", 64, "run  -- true", "is empty"},
		{"flag after the name without dashes", 64, "run a -w 5 true", "must come before the lock name"},
		{"a word among the flags", 64, "run a -w 5 true -- true", "only flags may appear"},
		{"unknown flag after the name", 64, "run a --wiat 5 -- true", "did you mean --wait?"},
		{"contradicting flags on both sides", 64, "run -n a -w 5 -- true", "mutually exclusive"},
		{"an unknown flag", 64, "run --wiat 5 a -- true", "did you mean --wait?"},
		{"an unknown short flag", 64, "run -x a -- true", "unknown flag -x"},
		{"invalid duration", 64, "run -w soon a -- true", "invalid duration"},
		{"a bad exit code", 64, "run -E 600 a -- true", "0 to 255"},
		{"contradicting flags", 64, "run -n -w 5 a -- true", "mutually exclusive"},
		{"command twice", 64, "run -c true a -- true", "either -c or a command"},
		{"a short lease", 64, "run --ttl 10s --grace 5s a -- true", "3 x (5s + 1s) = 18s"},
		{"a bad reaction", 64, "run --on-lost panic a -- true", "use term, kill, warn"},
		{"a bad label", 64, "run --label x a -- true", "key=value"},
		{"an unknown store", 64, "--store mongodb://h run a -- true", "unknown scheme mongodb://"},
		{"an HTTP URL", 64, "--store https://a run a -- true", "unknown scheme"},
		{"a typing mistake in the store", 64, "--store redis://h?prefx=x run a -- true", "did you mean prefix?"},
		{"a variable that is not set", 64, "--store env:NO_SUCH who a", "is not set"},
		{"unavailable store", 69, "--store redis://127.0.0.1:1 run --retry-start 0 a -- true", "nothing was run"},
		{"is-held on an unavailable store", 69, "--store redis://127.0.0.1:1 is-held a", "unavailable"},
		{"non-executable file", 126, "run a -- " + data, "is not executable"},
		{"a directory", 126, "run a -- " + dir, "is a directory"},
		{"no such file", 127, "run a -- " + dir + "/none", "no such file"},
		{"no such command", 127, "run a -- no-such-command-here", "command not found in PATH"},
		{"time limit", 124, "run --max-runtime 0.1 a -- sleep 100", "--max-runtime"},
		{"a number that looks like another unit", 0, "run --wait 5000 a -- true", "5000 is read as seconds (1h23m)"},
	} {
		t.Run(c.why, func(t *testing.T) {
			args := strings.Split(c.args, " ")
			p := start(t, store, args...).want(c.code)
			wantContains(t, p.err.String(), c.message)
			if c.message == "" && p.err.String() != "" {
				t.Errorf("%q printed %q", c.args, p.err.String())
			}
			if p.out.String() != "" {
				t.Errorf("%q printed %q on stdout", c.args, p.out.String())
			}
		})
	}
	start(t, store, "is-held", "a").want(codeFree)
}

func TestTheConflictNamesTheHolder(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		holder := start(t, store, "run", "--owner", "ci", "deploy/prod", "--", "sh", "-c", "echo started; exec sleep 100")
		holder.waitFor(&holder.out, "started")
		host, err := os.Hostname()
		if err != nil {
			t.Fatal(err)
		}
		p := start(t, store, "run", "deploy/prod", "--", "true").want(codeHeld)
		wantContains(t, p.err.String(), "deploy/prod is held by ci on "+host, "pid "+strconv.Itoa(holder.cmd.Process.Pid), `"sh"`,
			" for ", "expires in", "not waiting (use -w 10m to wait; "+suggestion(store, "who", "deploy/prod")+")")

		start(t, store, "run", "-E", "3", "deploy/prod", "--", "true").want(3)
		start(t, store, "run", "--skip-ok", "deploy/prod", "--", "true").want(0)
		if p := start(t, store, "run", "-q", "deploy/prod", "--", "true").want(codeHeld); p.err.String() != "" {
			t.Errorf("-q printed %q", p.err.String())
		}
		p = start(t, store, "run", "-w", shortWait, "deploy/prod", "--", "true").want(codeHeld)
		wantContains(t, p.err.String(), "waiting for deploy/prod - held by ci", "gave up after 5s")

		file := filepath.Join(t.TempDir(), "result")
		p = start(t, store, "run", "--json", "--result-file", file, "deploy/prod", "--", "true").want(codeHeld)
		doc := document(t, p.err.String())
		if doc["schema"] != "redlatch.run/v1" || doc["outcome"] != "held" || doc["exit_code"] != nil {
			t.Errorf("result = %v", doc)
		}
		if holder, ok := doc["holder"].(map[string]any); !ok || holder["owner"] != "ci" || holder["host"] != host {
			t.Errorf("the result's holder is %v", doc["holder"])
		}
		if e, ok := doc["error"].(map[string]any); !ok || e["code"] != "held" {
			t.Errorf("the result's error is %v", doc["error"])
		}
		text, err := os.ReadFile(file)
		if err != nil || document(t, string(text))["outcome"] != "held" {
			t.Errorf("the result file has %q, %v", text, err)
		}
	})
}

func TestRunResult(t *testing.T) {
	t.Parallel()
	p := start(t, redisURL(t), "run", "--json", "a", "--", "sh", "-c", "echo data; exit 4").want(4)
	if p.out.String() != "data\n" {
		t.Errorf("stdout = %q, want only the command's output", p.out.String())
	}
	doc := document(t, p.err.String())
	if doc["outcome"] != "ran" || doc["exit_code"] != 4.0 || doc["error"] != nil || doc["holder"] != nil {
		t.Errorf("result = %v", doc)
	}
	for _, field := range []string{"name", "signal", "wait_ms", "held_ms", "fence", "started_at", "finished_at", "renewals", "store"} {
		if _, ok := doc[field]; !ok {
			t.Errorf("the result lacks %s: %v", field, doc)
		}
	}
	for _, field := range []string{"started_at", "finished_at"} {
		if _, err := time.Parse(time.RFC3339, doc[field].(string)); err != nil {
			t.Error(err)
		}
	}
}

// Each command logs its start and end.
func TestRunsDoNotOverlap(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "log")
		var all []*proc
		for range 6 {
			all = append(all, start(t, store, "run", "-w", "forever", "-c", "echo in >>"+log+"; sleep 0.05; echo out >>"+log, "x"))
		}
		for _, p := range all {
			p.want(0)
		}
		text, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		if want := strings.Repeat("in\nout\n", len(all)); string(text) != want {
			t.Errorf("they wrote %q, want %q", text, want)
		}
	})
}

func TestWaitingEndsWithASignal(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		holder := start(t, store, "run", "x", "--", "sh", "-c", "echo started; exec sleep 100")
		holder.waitFor(&holder.out, "started")
		for sig, code := range map[syscall.Signal]int{syscall.SIGINT: 130, syscall.SIGTERM: 143, syscall.SIGHUP: 129} {
			p := start(t, store, "run", "-w", "forever", "x", "--", "true")
			p.waitFor(&p.err, "waiting for x")
			p.signal(sig)
			p.want(code)
		}
		waitForWaiters(t, store, "x", 0) // the waiters have left the queue
	})
}

func TestHoldAtLeast(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		start(t, store, "run", "--hold-at-least", "1h", "x", "--", "true").want(0)
		p := start(t, store, "run", "x", "--", "true").want(codeHeld)
		wantContains(t, p.err.String(), "x is blocked for", "--hold-at-least")
		wantContains(t, start(t, store, "who", "x").want(0).out.String(), "x is blocked for")
		start(t, store, "is-held", "x").want(0)
		if doc := document(t, start(t, store, "who", "--json", "x").want(0).out.String()); doc["state"] != "sealed" || doc["seal"] == nil {
			t.Errorf("who printed %v", doc)
		}
	})
}

func TestOddNames(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		for _, name := range []string{"a b", "{", "}", "a{}b", "a%2Fb", "a/b", "é", "é", "..", ".", "*", "[x]", `'"$(id)`, strings.Repeat("n", 200), "日本/語"} {
			token := acquired(t, store, "--ttl", longTTL, name)
			start(t, store, "is-held", name).want(0)
			start(t, store, "release", name, token).want(0)
			start(t, store, "is-held", name).want(codeFree)
		}
		for _, name := range []string{"", "/a", "a/", " a", "a\n", "a\x1b[2J", "a\u202eb", "\xff", strings.Repeat("n", 201)} {
			p := start(t, store, "acquire", "--ttl", longTTL, name).want(codeUsage)
			if strings.ContainsAny(p.err.String(), "\x1b\u202e") || !utf8.ValidString(p.err.String()) {
				t.Errorf("%q is not escaped: %q", name, p.err.String())
			}
		}
	})
}
