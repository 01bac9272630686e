//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// holding starts a command under a lock and waits until it runs.
func holding(t *testing.T, store string, flags ...string) *proc {
	t.Helper()
	p := start(t, store, append(append([]string{"run"}, flags...), "x", "--", "sh", "-c", "echo started; exec sleep 100")...)
	return p.waitFor(&p.out, "started")
}

// eachSharing runs a test on every store that has readers and semaphores.
func eachSharing(t *testing.T, test func(t *testing.T, store string)) {
	t.Run("file", func(t *testing.T) { t.Parallel(); test(t, "file:"+t.TempDir()) })
}

func (p *proc) ends() {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	p.want(128 + int(syscall.SIGTERM))
}

func TestReadersAndAWriter(t *testing.T) {
	t.Parallel()
	eachSharing(t, func(t *testing.T, store string) {
		first, second := holding(t, store, "--shared", "--owner", "ann"), holding(t, store, "-s")
		wantContains(t, start(t, store, "run", "x", "--", "true").want(codeHeld).err.String(), "x is held by ann", "and 1 more (shared)")
		start(t, store, "wait", "--shared", "x").want(0)
		start(t, store, "wait", "--timeout", shortWait, "x").want(codeHeld)
		token := acquired(t, store, "--shared", "--ttl", "1h", "x")
		start(t, store, "renew", "x", token).want(0)
		start(t, store, "release", "x", token).want(0)

		writer := start(t, store, "run", "-w", "forever", "--owner", "bob", "x", "--", "echo", "wrote")
		writer.waitFor(&writer.err, "waiting for x")
		waitForWaiters(t, store, "x", 1)
		wantContains(t, start(t, store, "run", "-s", "x", "--", "true").want(codeHeld).err.String(), "bob is ahead in the queue")
		first.ends()
		second.ends()
		wantContains(t, writer.want(0).out.String(), "wrote")
	})
}

// Each command logs its start and end.
func TestSlotsLimitConcurrency(t *testing.T) {
	t.Parallel()
	eachSharing(t, func(t *testing.T, store string) {
		log := filepath.Join(t.TempDir(), "log")
		var all []*proc
		for i := range 9 {
			flags := []string{"run", "--slots", "3", "-w", "forever"}
			script := "echo + >>" + log + "; sleep 0.1; echo - >>" + log
			if i%3 == 0 {
				flags, script = append(flags, "--weight", "2"), "echo ++ >>"+log+"; sleep 0.1; echo -- >>"+log
			}
			all = append(all, start(t, store, append(flags, "-c", script, "x")...))
		}
		for _, p := range all {
			p.want(0)
		}
		used, most := 0, 0
		for _, line := range logLines(t, log) {
			used += strings.Count(line, "+") - strings.Count(line, "-")
			most = max(most, used)
		}
		if used != 0 || most > 3 {
			t.Errorf("%d concurrent holders with 3 slots: %q", most, logLines(t, log))
		}
	})
}

func TestSlotCountMismatch(t *testing.T) {
	t.Parallel()
	eachSharing(t, func(t *testing.T, store string) {
		holder := holding(t, store, "--slots", "3", "--weight", "2", "--owner", "ann")
		wantContains(t, start(t, store, "run", "--slots", "3", "--weight", "2", "x", "--", "true").want(codeHeld).err.String(), "x is held by ann", "(2 of 3 slots)")
		start(t, store, "run", "--slots", "3", "x", "--", "true").want(0)
		start(t, store, "wait", "--slots", "3", "x").want(0)
		start(t, store, "wait", "--slots", "3", "--weight", "2", "--timeout", shortWait, "x").want(codeHeld)
		for _, c := range []struct{ args, message string }{
			{"run --slots 5 -w 1h x -- true", "requested as a semaphore of 5, in use as a semaphore of 3"},
			{"run --skip-ok x -- true", "requested as a mutex or read-write lock, in use as a semaphore of 3"},
			{"acquire --ttl 1m --slots 5 x", "in use as a semaphore of 3"},
			{"wait --slots 5 x", "requested as a semaphore of 5, in use as a semaphore of 3"},
		} {
			wantContains(t, start(t, store, strings.Fields(c.args)...).want(codeUsage).err.String(), "x: ", c.message, "the same --slots")
		}
		holder.ends()
		start(t, store, "run", "--slots", "5", "x", "--", "true").want(0)
	})
}

func TestInvalidSharingFlags(t *testing.T) {
	t.Parallel()
	plain := redisURL(t, "plain=true")
	for _, c := range []struct{ store, args, message string }{
		{plain, "run --shared x -- true", "does not support shared locks (--shared)"},
		{plain, "acquire --ttl 1m --slots 2 x", "does not support semaphores (--slots)"},
		{plain, "wait --slots 2 x", "does not support semaphores (--slots)"},
		{"mem:", "run --slots 0 x -- true", "use a number from 1 to"},
		{"mem:", "run --slots 2 --weight 3 x -- true", "exceeds --slots"},
		{"mem:", "run --weight 3 x -- true", "--weight requires --slots"},
		{"mem:", "run --shared --slots 2 x -- true", "mutually exclusive"},
		{"mem:", "run --slots 2 --hold-at-least 1m x -- true", "--hold-at-least blocks all holders"},
		{"mem:", "once --slots 2 --per day x -- true", "unknown flag --slots"},
	} {
		wantContains(t, start(t, c.store, strings.Fields(c.args)...).want(codeUsage).err.String(), c.message)
	}
	// The configuration can set this per lock. Commands that only inspect or wait do not need it.
	file := filepath.Join(t.TempDir(), "config.toml")
	if err := os.WriteFile(file, []byte("[locks.\"x\"]\nslots = 2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	store := "file:" + t.TempDir()
	one, two := holding(t, store, "--config", file), holding(t, store, "--config", file)
	wantContains(t, start(t, store, "run", "--config", file, "x", "--", "true").want(codeHeld).err.String(), "(2 of 2 slots)")
	one.ends()
	start(t, store, "wait", "--config", file, "x").want(0)
	two.ends()
}
