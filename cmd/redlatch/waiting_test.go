//go:build unix

package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// unrenewed is a store that grants locks and renews none.
type unrenewed struct{ driver.Store }

func (unrenewed) Renew(_ context.Context, refs []driver.Ref) []driver.Outcome {
	return slices.Repeat([]driver.Outcome{{Err: errors.New("connection refused")}}, len(refs))
}

// TestAnOutageEndsWithTheClaimThatHadIt: a leader that lost its lock in an outage is not told of that one when it leads again.
func TestAnOutageEndsWithTheClaimThatHadIt(t *testing.T) {
	t.Parallel()
	store := &watched{Store: unrenewed{memstore.New()}, changed: make(chan struct{}, 1)}
	store.Renew(t.Context(), []driver.Ref{{Name: "x"}})
	if store.renewal() == nil {
		t.Error("a renewal that failed is not noted")
	}
	if _, err := store.Join(t.Context(), "x", lease.Claim{ID: "next", TTL: time.Minute}); err != nil {
		t.Fatal(err)
	}
	if err := store.renewal(); err != nil {
		t.Errorf("the next claim is told %q", err)
	}
}

// TestRetryStart has the server come only after the command was asked for.
func TestRetryStart(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	server.Kill()
	for _, flags := range [][]string{
		{"--retry-start", "10m"},
		{"--retry-start", "0", "--on-unavailable", "wait"},
		{"--retry-start", "0", "--on-unavailable", "wait", "-w", "10m"},
	} {
		p := start(t, server.URL(), append(append([]string{"run"}, flags...), "x", "--", "sh", "-c", "exit 4")...)
		p.says(&p.err, "trying")
		server.Restart()
		p.want(4)
		has(t, p.err.String(), "redis://"+server.Addr()+"/0: the store is unavailable: ", "connection refused")
		server.Kill()
	}
}

func TestRunWhereTheStoreIsAway(t *testing.T) {
	t.Parallel()
	away := "redis://127.0.0.1:1"
	p := start(t, away, "run", "--retry-start", "0.7", "x", "--", "echo", "ran").want(codeUnavailable)
	has(t, p.err.String(), "trying for 700ms", "nothing was run")
	p = start(t, away, "run", "-w", "0.5", "x", "--", "echo", "ran").want(codeUnavailable)
	has(t, p.err.String(), "trying for 10s", "nothing was run")

	file := filepath.Join(t.TempDir(), "result")
	p = start(t, away, "run", "--retry-start", "0", "--on-unavailable", "run", "--result-file", file, "-c", `echo "ran ${REDLATCH_HELD-without}"; exit 6`, "x").want(6)
	has(t, p.out.String(), "ran without")
	has(t, p.err.String(), "running WITHOUT THE LOCK")
	text, err := os.ReadFile(file)
	if doc := document(t, string(text)); err != nil || doc["outcome"] != "unlocked_run" || doc["exit_code"] != 6.0 || doc["error"] != nil {
		t.Errorf("the result is %q, %v", text, err)
	}
	p = start(t, away, "run", "--retry-start", "0", "--on-unavailable", "panic", "x", "--", "true").want(codeUsage)
	has(t, p.err.String(), "use fail, wait, local or run")
}

// TestAServerThatHangs does not answer, and does not refuse.
func TestAServerThatHangs(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	server.Stop()
	p := start(t, server.URL(), "run", "--retry-start", "1", "x", "--", "echo", "ran").want(codeUnavailable)
	has(t, p.err.String(), "nothing was run")
	if p.out.String() != "" {
		t.Error("it ran")
	}
	p = start(t, server.URL(), "run", "--retry-start", "1", "--on-unavailable", "local", "x", "--", "echo", "ran").want(0)
	has(t, p.err.String(), "on THIS HOST ONLY")
	server.Continue()
}

// TestDeniedIsNotAway: a password does not become right by trying.
func TestDeniedIsNotAway(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "right"})
	for _, action := range []string{"fail", "wait", "run"} {
		p := start(t, "redis://:wrong@"+server.Addr(), "run", "--retry-start", "0", "--on-unavailable", action, "x", "--", "echo", "ran").want(codeDenied)
		if p.out.String() != "" {
			t.Error("it ran")
		}
	}
}

// TestWhatCannotRunIsFoundBeforeTheLock: the store is not even asked.
func TestWhatCannotRunIsFoundBeforeTheLock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	if err := os.WriteFile(script, []byte("#!"+dir+"/none -x\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for command, code := range map[string]int{"no-such-command-here": 127, dir: 126, script: 126} {
		start(t, "redis://127.0.0.1:1", "run", "x", "--", command).want(code)
	}
}

// A server that comes back after an outage may have granted the lock before it is asked who has it.
func TestNoWaiterWaitsForItself(t *testing.T) {
	t.Parallel()
	var said bytes.Buffer
	r := &running{app: newApp(io.Discard, &said), o: &runOptions{wait: time.Hour}, name: "n", store: &opened{Store: memstore.New()}}
	r.waiting = newWaiting(r)
	ours, err := redlatch.New(r.waiting.store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ours.Close(t.Context()) }()
	r.locks = ours
	held, err := ours.TryLock(t.Context(), "n", redlatch.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r.waiting.begin()
	r.waiting.progress()
	if said.Len() > 0 {
		t.Errorf("it says %q", &said)
	}
	if err := held.Unlock(); err != nil {
		t.Fatal(err)
	}
	r.waiting.progress()
	if said.Len() > 0 {
		t.Errorf("of a lock that is free it says %q", &said)
	}
	theirs, err := redlatch.New(r.store.Store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = theirs.Close(t.Context()) }()
	if _, err := theirs.TryLock(t.Context(), "n", redlatch.Options{}); err != nil {
		t.Fatal(err)
	}
	r.waiting.progress()
	has(t, said.String(), "waiting for n - held by ")
}
