//go:build unix

package e2e

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// fenceOf returns the fence of the lock's holder.
func fenceOf(t *testing.T, store, name string) string {
	t.Helper()
	doc := document(t, start(t, store, "who", "--json", name).want(0).out.String())
	return fmt.Sprintf("%.0f", doc["holders"].([]any)[0].(map[string]any)["fence"])
}

// breakHeld breaks lock x in a store from redisURL. It first waits for n processes to subscribe, so
// that the holder is notified immediately.
func breakHeld(t *testing.T, store string, n int, flags ...string) {
	t.Helper()
	u, err := url.Parse(store)
	if err != nil {
		t.Fatal(err)
	}
	servertest.Eventually(t, waitTimeout, "the holder to subscribe", func() bool {
		channels, err := shared.Do("PUBSUB", "CHANNELS", u.Query().Get("prefix")+"*")
		list, _ := channels.([]any)
		return err == nil && len(list) > 2*n // two channels per process and one shared
	})
	start(t, store, append([]string{"break", "--yes", "--reason", "r", "x"}, flags...)...).want(0)
}

// wantSafeOutput fails the test if text has a control character of the owner evil, or the lock's token.
func wantSafeOutput(t *testing.T, text, token string) {
	t.Helper()
	if strings.ContainsAny(text, "\x1b\u202e") || strings.Contains(text, token[:22]) {
		t.Errorf("output = %q", text)
	}
}

// readAuditLog returns the records of a private audit log, and fails the test unless it has count.
func readAuditLog(t *testing.T, log string, count int) []string {
	t.Helper()
	if info, err := os.Stat(log); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the audit log is %v, %v", info, err)
	}
	lines, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	records := strings.Split(strings.TrimSpace(string(lines)), "\n")
	if len(records) != count {
		t.Fatalf("the audit log has %q", lines)
	}
	return records
}

func TestRejectedBreakChangesNothing(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		wantContains(t, start(t, store, "break", "--yes", "--reason", "r", "x").want(0).err.String(), "x is already free")
		token := acquired(t, store, "--ttl", "1h", "--owner", evil, "x")
		for _, c := range []struct {
			args    []string
			message string
		}{
			{[]string{"x"}, "requires --reason and either --fence or --yes"},
			{[]string{"x", "--yes"}, "requires --reason\n"},
			{[]string{"x", "--fence", "1"}, "requires --reason\n"},
			{[]string{"x", "--now", "--take", "--yes", "--reason", "r"}, "mutually exclusive"},
			{[]string{"x", "--for", "1h", "--yes", "--reason", "r"}, "--for requires --take"},
			{[]string{"x", "--yes", "--reason", strings.Repeat("r", 2000)}, "the limit is 1000"},
			{[]string{"x", "--yes", "--reason", "r", "--audit-log", "/nowhere/x"}, "nothing was changed"},
		} {
			wantContains(t, start(t, store, append([]string{"break"}, c.args...)...).want(codeUsage).err.String(), c.message)
		}
		other := start(t, store, "break", "--fence", "1", "--reason", "r", "x").want(codeHeld)
		wantContains(t, other.err.String(), "no holder of x has fence 1; now held by me", "nothing was changed")
		wantSafeOutput(t, other.err.String(), token)
		wantContains(t, start(t, store, "break", "--dry-run", "x").want(0).err.String(), "nothing was changed (--dry-run)")
		start(t, store, "renew", "--ttl", "1h", "x", token).want(0)
	})
}

func TestBreakBlocksTheLockUntilItsHolderAnswers(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "audit")
		token := acquired(t, store, "--ttl", "1h", "--owner", evil, "x")
		fence := fenceOf(t, store, "x")
		p := start(t, store, "break", "--fence", fence, "--reason", "dead\x1b mount", "--owner", "ops", "--audit-log", log, "x").want(0)
		wantContains(t, p.err.String(), "broken: x, fence "+fence+", audit ", "the holder has up to")
		wantSafeOutput(t, p.err.String(), token)
		wantContains(t, start(t, store, "who", "x").want(0).out.String(), "broken by ops (dead")
		wantContains(t, start(t, store, "break", "--yes", "--reason", "r", "x").want(codeHeld).err.String(), "x is not held; it is blocked for", "nothing was changed")
		wantContains(t, start(t, store, "renew", "x", token).want(codeLost).err.String(), "broken by ops", "dead")
		start(t, store, "run", "x", "--", "true").want(codeHeld)
		start(t, store, "release", "x", token).want(0) // acknowledges the break
		start(t, store, "run", "x", "--", "true").want(0)

		first := document(t, readAuditLog(t, log, 1)[0])
		old := first["old"].(map[string]any)
		if first["reason"] != "dead\x1b mount" || first["mode"] != "answer" || old["owner"] != evil || first["by"].(map[string]any)["user"] != "ops" || first["via"] != "cli" || first["id"] == "" {
			t.Errorf("record = %v", first)
		}
	})
}

func TestBreakNowFreesTheLockAndReportsTheOverlap(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "audit")
		acquired(t, store, "--ttl", "1h", "x")
		doc := document(t, start(t, store, "break", "--json", "--yes", "--now", "--reason", "r", "--audit-log", log, "x").want(0).out.String())
		if doc["schema"] != "redlatch.audit/v1" || doc["outcome"] != "broken" || doc["mode"] != "now" || doc["may_work_ms"].(float64) < 3500_000 {
			t.Errorf("break printed %v", doc)
		}
		start(t, store, "run", "x", "--", "true").want(0)
		acquired(t, store, "--ttl", "1h", "x")
		wantContains(t, start(t, store, "break", "--yes", "--now", "--reason", "r", "--audit-log", log, "x").want(0).err.String(), "possible overlap: the previous holder may keep running for")
		readAuditLog(t, log, 2)
	})
}

// Breaking a lock preserves mutual exclusion.
func TestTheBrokenCommandStopsBeforeOthersStart(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		marks := filepath.Join(t.TempDir(), "marks")
		holder := start(t, store, "run", "--ttl", "48s", "--grace", "15s", "x", "--", "sh", "-c", "trap 'echo stopped >>"+marks+"; exit 3' TERM; echo started; while :; do sleep 1; done")
		holder.waitFor(&holder.out, "started")
		waiter := start(t, store, "run", "-w", "forever", "x", "--", "sh", "-c", "echo next >>"+marks)
		waiter.waitFor(&waiter.err, "waiting for x")
		start(t, store, "break", "--yes", "--reason", "it hangs", "--owner", "ops", "x").want(0)
		holder.want(codeLost)
		wantContains(t, holder.err.String(), "broken by ops")
		waiter.want(0)
		if text, err := os.ReadFile(marks); err != nil || string(text) != "stopped\nnext\n" {
			t.Errorf("it went %q, %v", text, err)
		}
	})
}

// The holder is a script that died and will never acknowledge the break.
func TestBreakNowUnsealsLock(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		acquired(t, store, "--ttl", "10m", "x")
		start(t, store, "break", "--yes", "--reason", "it has died", "x").want(0)
		wantContains(t, start(t, store, "break", "--yes", "--reason", "it has died", "x").want(codeHeld).err.String(), suggestion(store, "break", "x", "--now"))
		start(t, store, "run", "x", "--", "true").want(codeHeld)
		wantContains(t, start(t, store, "break", "--now", "--yes", "--reason", "it has died", "x").want(0).err.String(), "unblocked: x", "possible overlap")
		start(t, store, "run", "x", "--", "true").want(0)
	})
}

func TestBreakAndTake(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		wantContains(t, start(t, store, "break", "--take", "--for", "1h", "--yes", "--reason", "mine", "x").want(codeHeld).err.String(), "is not held", suggestion(store, "hold", "x", "--for", "1h"))
		token := acquired(t, store, "--ttl", longTTL, "x")
		waiter := start(t, store, "run", "-w", "forever", "x", "--", "true")
		waiter.waitFor(&waiter.err, "waiting for x")
		p := start(t, store, "break", "--take", "--for", "1h", "--yes", "--reason", "mine", "--owner", "ann", "x").want(0)
		wantContains(t, p.err.String(), "x is blocked for 1h", suggestion(store, "hold", "x", "--end"))
		wantContains(t, start(t, store, "renew", "x", token).want(codeLost).err.String(), "broken by ann")
		wantContains(t, start(t, store, "hold", "--end", "--owner", "ann", "x").want(codeHeld).err.String(), "may still be running for")
		wantContains(t, start(t, store, "hold", "--end", "--owner", "bob", "x").want(codeHeld).err.String(), "not reserved by bob", "by ann (mine)")
		wantContains(t, start(t, store, "break", "--now", "--dry-run", "x").want(0).err.String(), "x would be unblocked; nothing was changed")
		start(t, store, "break", "--now", "--yes", "--reason", "it has stopped", "x").want(0)
		waiter.want(0)
		start(t, store, "is-held", "x").want(codeFree)
	})
}

// Once the holder has acknowledged the break, only --for blocks the lock, not the one-hour lease.
func TestBreakAndTakeForLessThanTheLease(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		take := func(long string) {
			t.Helper()
			p := start(t, store, "break", "--take", "--for", long, "--yes", "--reason", "mine", "--owner", "ann", "x").want(0)
			wantContains(t, p.err.String(), "x is blocked for "+long, "x stays blocked until then")
		}
		token := acquired(t, store, "--ttl", "1h", "x")
		take("1s")
		start(t, store, "release", "x", token).want(0)
		start(t, store, "run", "-w", "30m", "x", "--", "true").want(0)

		token = acquired(t, store, "--ttl", "1h", "x")
		take("2h")
		start(t, store, "hold", "--end", "--owner", "ann", "x").want(codeHeld)
		start(t, store, "release", "x", token).want(0)
		start(t, store, "run", "x", "--", "true").want(codeHeld)
		start(t, store, "hold", "--end", "--owner", "ann", "x").want(0)
		start(t, store, "run", "x", "--", "true").want(0)
	})
}

// Stopping the command also acknowledges the break.
func TestBreakAndTakeFromACommand(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		holder := start(t, store, "run", "--ttl", "48s", "x", "--", "sh", "-c", "echo started; exec sleep 10000") // detects the break on renewal
		holder.waitFor(&holder.out, "started")
		start(t, store, "break", "--take", "--for", "1h", "--yes", "--reason", "mine", "x").want(0)
		holder.want(codeLost)
		start(t, store, "hold", "--end", "x").want(0)
		start(t, store, "run", "x", "--", "true").want(0)
	})
}

func TestBreakEndsReservation(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		start(t, store, "hold", "--for", "2h", "--owner", "ann", "x").want(0)
		start(t, store, "break", "--yes", "--reason", "she has left", "x").want(0)
		start(t, store, "run", "x", "--", "true").want(0)
	})
}

func TestBreakOfAForeignHolder(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("SET", "lock:x", "0123456789abcdef", "PX", "60000"); err != nil {
		t.Fatal(err)
	}
	p := start(t, server.URL(), "break", "--yes", "--reason", "r", "x").want(codeUsage)
	wantContains(t, p.err.String(), suggestion(server.URL(), "keys", "x"))
	if strings.Contains(p.err.String(), "0123456789abcdef") {
		t.Errorf("output contains the holder's token: %q", p.err.String())
	}
}

func TestKeys(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	token := acquired(t, server.URL(), "--ttl", "1h", "a{b}c")
	doc := document(t, start(t, server.URL(), "keys", "--json", "a{b}c").want(0).out.String())
	keys := doc["keys"].([]any)
	if doc["schema"] != "redlatch.keys/v1" || len(keys) != 6 {
		t.Fatalf("keys printed %v", doc)
	}
	if value, err := server.Do("GET", keys[0].(map[string]any)["key"].(string)); err != nil || value != token {
		t.Errorf("the first key has %v, %v", value, err)
	}
	waiter := start(t, server.URL(), "run", "-w", "1m", "a{b}c", "--", "true")
	waiter.waitFor(&waiter.err, "waiting for")
	waitForWaiters(t, server.URL(), "a{b}c", 1)
	for i, want := range []string{"string", "zset", "hash", "string"} {
		if kind, err := server.Do("TYPE", keys[i].(map[string]any)["key"].(string)); err != nil || kind != want || want != keys[i].(map[string]any)["type"] {
			t.Errorf("%v is a %v, %v", keys[i], kind, err)
		}
	}
	wantContains(t, start(t, server.URL(), "keys", "a{b}c").want(0).out.String(), `"lock:a{b}c\x01q"`)
	start(t, "redis://127.0.0.1:1", "keys", "x").want(0) // does not connect

	dir := t.TempDir()
	acquired(t, "file:"+dir, "--ttl", "1h", "A/b")
	out := start(t, "file:"+dir, "keys", "--json", "A/b").want(0).out.String()
	path := document(t, out)["keys"].([]any)[0].(map[string]any)["key"].(string)
	if _, err := os.Stat(path); err != nil {
		t.Errorf("%v, from %q", err, out)
	}
}
