//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// evil is an owner name that contains terminal control sequences.
const evil = "me\x1b[31m\nroot\u202e"

// waitForWaiters waits until the store reports n waiters. A process prints that it is waiting
// before it is queued.
func waitForWaiters(t *testing.T, store, name string, n int) {
	t.Helper()
	servertest.Eventually(t, waitTimeout, fmt.Sprintf("%d to wait for %s", n, name), func() bool {
		return len(document(t, start(t, store, "who", "--json", name).want(0).out.String())["waiters"].([]any)) == n
	})
}

func TestWhoAndLs(t *testing.T) {
	t.Parallel()
	eachQueue(t, func(t *testing.T, store string) {
		holder := start(t, store, "run", "--owner", evil, "--note", "no\x07te", "--label", "team=bi\x1b", "jobs/x", "--", "sh", "-c", "echo started; exec sleep 100")
		holder.waitFor(&holder.out, "started")
		waiter := start(t, store, "run", "-w", "forever", "--owner", "second", "jobs/x", "--", "true")
		waitForWaiters(t, store, "jobs/x", 1)
		waiter.waitFor(&waiter.err, "waiting for jobs/x")

		page := start(t, store, "who", "jobs/x").want(0)
		wantContains(t, page.out.String(), "jobs/x is HELD\n", "holder   me", "pid ", "since ", "fence ", "labels team=bi", "note ", "waiting  second (")
		doc := document(t, start(t, store, "show", "--json", "jobs/x").want(0).out.String())
		if doc["schema"] != "redlatch.lock/v1" || doc["state"] != "held" || doc["mode"] != "exclusive" || doc["slots"] != 1.0 || doc["slots_used"] != 1.0 {
			t.Errorf("who printed %v", doc)
		}
		h := doc["holders"].([]any)[0].(map[string]any)
		if h["owner"] != evil || h["command"] != "sh" || h["labels"].(map[string]any)["team"] != "bi\x1b" {
			t.Errorf("holder = %v", h)
		}
		for _, field := range []string{"host", "pid", "acquired_at", "age_ms", "renewed_at", "expires_at", "ttl_left_ms", "ttl_ms", "fence"} {
			if _, ok := h[field]; !ok {
				t.Errorf("the holder lacks %s: %v", field, h)
			}
		}
		w := doc["waiters"].([]any)[0].(map[string]any)
		if w["owner"] != "second" || w["position"] != 1.0 || w["since"] == nil {
			t.Errorf("waiter = %v", w)
		}

		// A listing may be half a second stale.
		var table *proc
		servertest.Eventually(t, waitTimeout, "the lock in the list", func() bool {
			table = start(t, store, "ls", "jobs/").want(0)
			return strings.Contains(table.out.String(), "jobs/x")
		})
		wantContains(t, table.out.String(), "NAME", "STATE", "HOLDER", "PID", "AGE", "TTL LEFT", "FENCE", "WAIT", "NOTE")
		wantContains(t, table.err.String(), "1 lock, 1 waiter")
		list := document(t, start(t, store, "ls", "--json").want(0).out.String())
		if list["schema"] != "redlatch.locks/v1" || len(list["locks"].([]any)) != 1 {
			t.Errorf("ls printed %v", list)
		}
		wantContains(t, start(t, store, "ls", "other/").want(0).err.String(), "no locks under other/")
		start(t, store, "is-held", "jobs/x").want(0)

		conflict := start(t, store, "run", "jobs/x", "--", "true").want(codeHeld)
		for _, text := range []string{page.out.String(), table.out.String(), conflict.err.String(), waiter.err.String()} {
			if strings.ContainsAny(text, "\x1b\x07\u202e") || strings.Contains(text, "\nroot") {
				t.Errorf("untrusted text is not escaped: %q", text)
			}
		}
	})
}

func TestWhoMatchesClockAndProcess(t *testing.T) {
	t.Parallel()
	eachQueue(t, func(t *testing.T, store string) {
		holder := start(t, store, "run", "x", "--", "sh", "-c", "echo started; exec sleep 100")
		holder.waitFor(&holder.out, "started")
		h := document(t, start(t, store, "who", "--json", "x").want(0).out.String())["holders"].([]any)[0].(map[string]any)
		if h["pid"] != float64(holder.cmd.Process.Pid) || h["runner"] != "redlatch" || h["command"] != "sh" {
			t.Errorf("redlatch process %d runs sh, but who reported %v", holder.cmd.Process.Pid, h)
		}
		wantContains(t, start(t, store, "who", "x").want(0).out.String(), fmt.Sprintf("pid %d of redlatch  sh", holder.cmd.Process.Pid))

		hold := document(t, start(t, store, "hold", "--json", "--for", "100h", "d").want(0).out.String())
		h = document(t, start(t, store, "who", "--json", "d").want(0).out.String())["holders"].([]any)[0].(map[string]any)
		if apart := parseTime(t, hold["expires_at"]).Sub(parseTime(t, h["expires_at"])).Abs(); apart > waitTimeout { // the drift allowance for 100 hours is one hour
			t.Errorf("expiry times from hold and who differ by %v", apart)
		}
	})
}

func parseTime(t *testing.T, text any) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339, fmt.Sprint(text))
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// The reported lease is that of the last renewal.
func TestALongerRenewalIsSeen(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	token := acquired(t, store, "--ttl", "1h", "x")
	holder := func() map[string]any {
		return document(t, start(t, store, "who", "--json", "x").want(0).out.String())["holders"].([]any)[0].(map[string]any)
	}
	// Times are printed in milliseconds, and two commands can run within one.
	servertest.Eventually(t, waitTimeout, "the store's clock to advance", func() bool { return holder()["age_ms"].(float64) >= 1 })
	start(t, store, "renew", "--ttl", "2h", "x", token).want(0)
	h := holder()
	if h["ttl_ms"] != 2*3600_000.0 || !parseTime(t, h["renewed_at"]).After(parseTime(t, h["acquired_at"])) {
		t.Errorf("after a renewal for two hours who printed %v", h)
	}
}

func TestLsShowsOtherHolders(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("SET", "lock:x", "another library", "PX", "3600000"); err != nil {
		t.Fatal(err)
	}
	wantContains(t, start(t, server.URL(), "ls").want(0).err.String(), "no locks", "locks taken by other libraries are not listed")
}

// The lock is found by the path given to redlatch flock.
func TestAFileIsFoundByItsPath(t *testing.T) {
	t.Parallel()
	store, dir := "file:"+t.TempDir(), t.TempDir()
	holder := start(t, store, "flock", dir+"/job", "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")
	wantContains(t, start(t, store, "who", dir+"/job").want(0).out.String(), "/job is HELD")
	start(t, store, "is-held", dir+"/job").want(0)
	start(t, store, "wait", "--timeout", "0s", dir+"/job").want(codeHeld)
	wantContains(t, start(t, store, "ls", dir+"/").want(0).out.String(), "/job")
	wantContains(t, start(t, store, "keys", dir+"/job").want(0).out.String(), "file")
	start(t, store, "break", "--yes", "--reason", "r", dir+"/job").want(0)
	holder.want(codeLost)
}

func TestQueriesOfAFreeLock(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		if out := start(t, store, "who", "x").want(0).out.String(); out != "x is free\n" {
			t.Errorf("who printed %q", out)
		}
		doc := document(t, start(t, store, "is-held", "--json", "x").want(codeFree).out.String())
		if doc["state"] != "free" || doc["mode"] != nil || len(doc["holders"].([]any)) != 0 || len(doc["waiters"].([]any)) != 0 {
			t.Errorf("is-held printed %v", doc)
		}
		p := start(t, store, "ls").want(0)
		if p.out.String() != "" {
			t.Errorf("ls printed %q", p.out.String())
		}
		if doc := document(t, start(t, store, "ls", "--json").want(0).out.String()); len(doc["locks"].([]any)) != 0 {
			t.Errorf("ls printed %v", doc)
		}
	})
}

// Another library holds the lock.
func TestAForeignHolder(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("SET", "lock:x", "0123456789abcdef0123456789abcdef", "PX", "60000"); err != nil {
		t.Fatal(err)
	}
	p := start(t, server.URL(), "run", "x", "--", "true").want(codeHeld)
	wantContains(t, p.err.String(), "held by a program that does not use redlatch (value 01234567...)")
	who := start(t, server.URL(), "who", "x").want(0)
	doc := document(t, start(t, server.URL(), "who", "--json", "x").want(0).out.String())
	if h := doc["holders"].([]any)[0].(map[string]any); h["foreign"] != true {
		t.Errorf("holder = %v", h)
	}
	for _, text := range []string{p.err.String(), who.out.String()} {
		if strings.Contains(text, "0123456789abcdef") {
			t.Errorf("output contains the holder's token, which can release its lock: %q", text)
		}
	}
}

// Handoffs between commands must not starve a client that polls, as other libraries do.
func TestPollingClientIsNotStarved(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	over := filepath.Join(t.TempDir(), "over")
	token := strings.TrimSpace(start(t, server.URL(), "acquire", "--ttl", "1h", "x").want(0).out.String())
	var scripts []*proc
	for range 3 { // ensures that there is always a waiter
		p := &proc{t: t, ended: make(chan struct{}), cmd: exec.Command("sh", "-c", `until [ -e "$1" ]; do "$0" run -q -w forever x -- sleep 0.3; done`, binary, over)}
		p.cmd.Env = environ(urlVariable + "=" + server.URL())
		p.run()
		scripts = append(scripts, p)
	}
	waitForWaiters(t, server.URL(), "x", len(scripts))
	start(t, server.URL(), "release", "x", token).want(0)
	servertest.Eventually(t, waitTimeout, "the polling client to acquire the lock", func() bool {
		got, err := server.Do("SET", "lock:x", "polls", "NX", "PX", "50")
		return err == nil && got != nil
	})
	if err := os.WriteFile(over, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, p := range scripts {
		p.want(0)
	}
}

// If the server denies scripts, the error offers both fixes. The client-side fix is one parameter.
func TestAServerThatRefusesScripts(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("ACL", "SETUSER", "default", "-@scripting"); err != nil {
		t.Fatal(err)
	}
	p := start(t, server.URL(), "run", "x", "--", "true").want(codeDenied)
	wantContains(t, p.err.String(), "denies scripts", "+eval and +evalsha", "?plain=true")
	start(t, server.URL()+"?plain=true", "run", "x", "--", "true").want(0)
	start(t, server.URL()+"?plain=true", "is-held", "x").want(1)
}

func TestErrorsAsJSON(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		store, kind string
		code        int
	}{
		{"redis://127.0.0.1:1", "unavailable", codeUnavailable},
		{"mongodb://h", "usage", codeUsage},
	} {
		p := start(t, c.store, "who", "--json", "x").want(c.code)
		doc := document(t, p.err.String())
		if e, ok := doc["error"].(map[string]any); !ok || doc["schema"] != "redlatch.error/v1" || e["code"] != c.kind || e["message"] == "" {
			t.Errorf("%s: %v", c.store, doc)
		}
		if p.out.String() != "" {
			t.Errorf("%s: stdout has %q", c.store, p.out.String())
		}
	}
}
