//go:build unix

package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// wantOutput waits for a successful exit and checks the output.
func (p *proc) wantOutput(line string) {
	p.t.Helper()
	if p.want(0); p.out.String() != line+"\n" {
		p.t.Errorf("%q printed %q, want %q; stderr %q", p.args, p.out.String(), line, p.err.String())
	}
}

// These tests use a monthly period because they may run across midnight.
func TestOnce(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		status := func(args ...string) map[string]any {
			t.Helper()
			return document(t, start(t, store, append(append([]string{"once"}, args...), "--status", "--json", "x")...).want(0).out.String())
		}
		month := []string{"once", "--per", "month", "x", "--"}
		run := func(code int, words ...string) *proc {
			t.Helper()
			return start(t, store, append(append([]string(nil), month...), words...)...).want(code)
		}
		if doc := status("--per", "month"); doc["state"] != "never" || doc["next_slot_at"] == nil {
			t.Errorf("never: %v", doc)
		}
		run(3, "sh", "-c", "exit 3")
		if doc := status("--per", "month"); doc["state"] != "never" {
			t.Errorf("after a failure: %v", doc)
		}

		ready := filepath.Join(t.TempDir(), "ready")
		// Of two concurrent invocations, one runs and the other skips without failing.
		first := start(t, store, append(append([]string(nil), month...), "sh", "-c", "echo started; until [ -e "+ready+" ]; do sleep 0.05; done")...)
		first.waitFor(&first.out, "started")
		p := run(0, "echo", "ran")
		if strings.Contains(p.out.String(), "ran") {
			t.Error("the job ran twice")
		}
		wantContains(t, p.err.String(), "held by")
		start(t, store, "once", "--per", "month", "-E", "9", "x", "--", "true").want(9)
		if doc := status("--per", "month"); doc["state"] != "running" || doc["running_by"] == nil {
			t.Errorf("running: %v", doc)
		}
		wantContains(t, start(t, store, "once", "--per", "month", "--status", "x").want(0).out.String(), "running: ")
		start(t, store, "once", "--per", "month", "--status", "-E", "4", "--done-exit-code", "3", "x").want(4)
		if err := os.WriteFile(ready, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		first.want(0)

		p = run(0, "echo", "ran")
		if p.out.String() != "" {
			t.Errorf("a second run printed %q", p.out.String())
		}
		wantContains(t, p.err.String(), "x for "+time.Now().UTC().Format("2006-01"), " was already completed by ", "nothing was run")
		start(t, store, "once", "--per", "month", "--done-exit-code", "8", "x", "--", "true").want(8)
		if p := start(t, store, "once", "-q", "--per", "month", "x", "--", "true").want(0); p.err.String() != "" {
			t.Errorf("with -q: %q", p.err.String())
		}
		start(t, store, "once", "--per", "month", "--status", "--done-exit-code", "3", "x").want(3)
		if doc := status("--per", "month"); doc["state"] != "done" || doc["done"].(map[string]any)["by"] == "" {
			t.Errorf("done: %v", doc)
		}
		start(t, store, "once", "--per", "day", "x", "--", "true").want(0) // another period
		start(t, store, "once", "--slot", "2026-11-30", "--keep", "30d", "x", "--", "echo", "slot").wantOutput("slot")

		start(t, store, "once", "--per", "month", "--reset", "x").want(codeUsage)
		wantContains(t, start(t, store, "once", "--per", "month", "--reset", "--yes", "x").want(0).err.String(), "reset; the job can run again")
		wantContains(t, start(t, store, "once", "--per", "month", "--reset", "--yes", "x").want(0).err.String(), "has not completed")
		run(0, "echo", "again").wantOutput("again")

		start(t, store, "once", "--every", "1h", "--keep-failed", "y", "--", "sh", "-c", "exit 4").want(4)
		wantContains(t, start(t, store, "once", "--every", "1h", "y", "--", "true").want(0).err.String(), "marked as failed (exit code 4)", "--reset")

		// A run whose lock is broken does not count as done, and its waiters keep waiting.
		broken := start(t, store, "once", "--every", "1h", "b", "--", "sh", "-c", "trap 'sleep 1; exit 1' TERM; echo started; while :; do sleep 1; done")
		broken.waitFor(&broken.out, "started")
		next := start(t, store, "once", "-w", "forever", "--every", "1h", "b", "--", "echo", "instead")
		next.waitFor(&next.err, "waiting")
		start(t, store, "break", "--yes", "--reason", "test", "b").want(0)
		broken.want(codeLost)
		next.wantOutput("instead")
	})
}

// A killed run does not count as done. The next one starts when the lease expires, or immediately
// if the store detects the holder's death.
func TestOnceRunsAgainAfterKill(t *testing.T) {
	t.Parallel()
	for store, ttl := range map[string]string{"file:" + t.TempDir(): longTTL, redisURL(t): "30s"} {
		killed := start(t, store, "once", "--ttl", ttl, "--every", "1h", "x", "--", "sh", "-c", "echo started; exec sleep 100")
		killed.waitFor(&killed.out, "started").signal(syscall.SIGKILL)
		start(t, store, "once", "-w", "forever", "--every", "1h", "x", "--", "echo", "instead").wantOutput("instead")
	}
}

// The server is down when the command exits, and recovers before the lease expires.
func TestOnceRecordsCompletionAfterOutage(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	marks := t.TempDir()
	again := func() *proc {
		return start(t, server.URL(), "once", "--per", "month", "--ttl", longTTL, "x", "--", "sh", "-c", "echo ran; until [ -e "+marks+"/go ]; do sleep 0.05; done")
	}
	p := again()
	p.waitFor(&p.out, "ran")
	server.Stop()
	if err := os.WriteFile(marks+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.waitFor(&p.err, "to record the result")
	server.Continue()
	p.want(0)
	if second := again().want(0); second.out.String() != "" {
		t.Errorf("the job ran again: %q", second.err.String())
	}
}

func TestOnceResetPrintsJSON(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		once := func(args ...string) *proc {
			return start(t, store, append([]string{"once", "--slot", "a", "--keep", "30d"}, args...)...).want(0)
		}
		once("x", "--", "true")
		for _, forgotten := range []bool{true, false} {
			doc := document(t, once("--reset", "--yes", "--json", "x").out.String())
			if doc["schema"] != "redlatch.once/v1" || doc["name"] != "x" || doc["slot"] != "a" || doc["state"] != "never" || doc["forgotten"] != forgotten {
				t.Errorf("output = %v, want forgotten: %v", doc, forgotten)
			}
		}
		doc := document(t, once("--status", "--json", "x").out.String())
		if _, there := doc["forgotten"]; there || doc["state"] != "never" {
			t.Errorf("--status printed %v", doc)
		}
	})
}

// The server restarts without the lock, and the job does not restore it, so there is nothing to seal.
func TestOnceCompletionNotRecorded(t *testing.T) {
	t.Parallel()
	for exit, how := range map[int]string{0: " completed", 3: " failed"} {
		server := servertest.Redis(t, servertest.RedisConfig{})
		end := filepath.Join(t.TempDir(), "end")
		run := func() *proc {
			return start(t, server.URL()+"?restore=false", "once", "--per", "month", "--keep-failed", "--ttl", longTTL, "x", "--",
				"sh", "-c", fmt.Sprintf("echo ran; until [ -e %s ]; do sleep 0.05; done; exit %d", end, exit))
		}
		p := run()
		p.waitFor(&p.out, "ran")
		server.Kill()
		if err := os.WriteFile(end, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		p.waitFor(&p.err, "to record the result")
		server.Restart()
		p.want(exit)
		wantContains(t, p.err.String(), how+"; trying for ", how+", but the result was NOT RECORDED: ")
		wantContains(t, run().want(exit).out.String(), "ran")
	}
}

// The master records the completion while its replica is unavailable.
func TestOnceCompletionNotReplicated(t *testing.T) {
	t.Parallel()
	server, replica := servertest.Redis(t, servertest.RedisConfig{}), servertest.Redis(t, servertest.RedisConfig{})
	host, port, _ := net.SplitHostPort(server.Addr())
	if _, err := replica.Do("REPLICAOF", host, port); err != nil {
		t.Fatal(err)
	}
	servertest.Eventually(t, waitTimeout, "the replica to connect", func() bool { return replica.Info("replication")["master_link_status"] == "up" })
	end := filepath.Join(t.TempDir(), "end")
	p := start(t, server.URL()+"?replicas=1", "once", "--per", "month", "--ttl", "30s", "x", "--", "sh", "-c", "echo ran; until [ -e "+end+" ]; do sleep 0.05; done")
	p.waitFor(&p.out, "ran")
	replica.Kill()
	if err := os.WriteFile(end, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.want(0)
	wantContains(t, p.err.String(), "completed, but a failover may lose the record: ")
	if second := start(t, server.URL(), "once", "--per", "month", "x", "--", "echo", "ran").want(0); second.out.String() != "" {
		t.Errorf("the job ran again: %q", second.err.String())
	}
}

func TestWhoShowsPeriodLocks(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		start(t, store, "once", "--slot", "a", "--keep", "30d", "x", "--", "true").want(0)
		wantContains(t, start(t, store, "who", "x").want(0).out.String(), "x is free", "x@a is completed by")
		wantContains(t, start(t, store, "who", "--json", "x").want(0).out.String(), `"state":"free"`, `"once":[{`, `"name":"x@a"`)
	})
}

// The limit applies regardless of the number of hosts and of how their runs end.
func TestOnceAttemptLimit(t *testing.T) {
	t.Parallel()
	eachQueue(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "log")
		try := func(script string, more ...string) *proc {
			args := append([]string{"once", "--per", "month", "--attempts", "3", "-w", "forever"}, more...)
			return start(t, store, append(args, "x", "--", "sh", "-c", "echo ran >>"+log+"; "+script)...)
		}
		killed := try("echo started; exec sleep 100")
		killed.waitFor(&killed.out, "started")
		killed.signal(syscall.SIGKILL)
		var all []*proc
		for range 5 {
			all = append(all, try("exit 3", "--done-exit-code", "8"))
		}
		codes := map[int]int{}
		for _, p := range all {
			codes[p.code()]++
		}
		if codes[3] != 2 || codes[8] != 3 || len(logLines(t, log)) != 3 {
			t.Errorf("with 3 attempts, one of them killed: runs %q, other exit codes %v", logLines(t, log), codes)
		}
		p := try("true", "--json", "--done-exit-code", "75").want(75)
		if doc := document(t, p.err.String()); doc["outcome"] != "spent" {
			t.Errorf("result = %v", doc)
		}
		wantContains(t, try("true").want(0).err.String(), "x for 20", "has no attempts left: 3 runs started, by ", "--reset")
		doc := document(t, start(t, store, "once", "--per", "month", "--status", "--json", "x").want(0).out.String())
		if tries, ok := doc["attempts"].([]any); !ok || len(tries) != 3 || doc["state"] != "never" {
			t.Errorf("status = %v", doc)
		}
		wantContains(t, start(t, store, "once", "--per", "month", "--status", "x").want(0).out.String(), "not done; ", "3 runs started, by ")
		start(t, store, "once", "--per", "month", "--reset", "--yes", "x").want(0)
		try("exit 0").want(0)
	})
}

func TestOnceRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	for want, line := range map[string]string{
		"specify exactly one of --schedule": "x -- true",
		"specify exactly one of":            "--per day --every 1h x -- true",
		"must be hour":                      "--per year x -- true",
		"unknown time zone":                 "--per day --tz Nowhere/There x -- true",
		"--tz requires":                     "--every 1h --tz UTC x -- true",
		"--keep requires":                   "--every 1h --keep 1h x -- true",
		"greater than 0":                    "--every 0 x -- true",
		"exceeds the maximum":               "--every 400d x -- true",
		"at most 365d":                      "--slot 2026 --keep 400d x -- true",
		"must be from 1 to 20":              "--per day --attempts 0 x -- true",
		"the command is missing":            "--per day x",
		"the lock name":                     "--per day --status",
		"do not take a command, got true":   "--per day --status x true",
		"do not take a command, got false":  "--per day --status x -- false",
		"mutually exclusive":                "--per day --status --reset x",
		"--yes requires":                    "--per day --yes x -- true",
		"must come before the lock name":    "x --per day true",
		"after adding the period":           "--per day " + strings.Repeat("x", 195) + " -- true",
	} {
		p := start(t, store, append([]string{"once"}, strings.Fields(line)...)...).want(codeUsage)
		wantContains(t, p.err.String(), want)
	}
}

func TestOnceHelpListsOneExitCodeForAPausedJob(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "pause", "job", "--for", "1h", "--reason", "upgrade").want(0)
	start(t, store, "once", "--slot", "1", "--keep", "30d", "job", "true").want(0)
	_, codes, _ := strings.Cut(start(t, "", "help", "once").want(0).out.String(), "Exit codes:\n")
	codes, _, _ = strings.Cut(codes, "\n\n")
	var listed []string
	for line := range strings.Lines(codes) {
		if strings.Contains(line, "paused") && !strings.Contains(line, "step") {
			listed = append(listed, strings.Fields(line)[0])
		}
	}
	if got := strings.Join(listed, " "); got != "0" {
		t.Errorf("the help lists a paused job under %q, want 0", got)
	}
}
