//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The keeper releases the lock as soon as the process exits, for any reason.
func TestTheKeeperEndsWithTheProcess(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		user := exec.Command("sleep", "1000")
		if err := user.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = user.Process.Kill() }()
		pid := strconv.Itoa(user.Process.Pid)
		doc := document(t, start(t, store, "acquire", "--json", "--for-pid", pid, "--ttl", longTTL, "x").want(0).out.String())
		keeper := int(doc["keeper_pid"].(float64))
		defer func() {
			if stillRuns(keeper) {
				_ = syscall.Kill(keeper, syscall.SIGKILL)
			}
		}()
		args, err := exec.Command("ps", "-ww", "-o", "args=", "-p", strconv.Itoa(keeper)).Output()
		if err != nil || strings.Contains(string(args), doc["token"].(string)[:22]) || !strings.Contains(string(args), "keep") {
			t.Errorf("ps shows %q, %v", args, err)
		}
		wantContains(t, start(t, store, "who", "x").want(0).out.String(), "pid "+pid)
		_ = user.Process.Kill()
		_, _ = user.Process.Wait()
		servertest.Eventually(t, waitTimeout, "the lock to be free", func() bool { return start(t, store, "is-held", "x").code() == codeFree })
		servertest.Eventually(t, waitTimeout, "the keeper to end", func() bool { return !stillRuns(keeper) })
	})
}

// The 30-second lease is renewed after 10 seconds.
func TestTheKeeperRenews(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	start(t, store, "acquire", "--for-pid", strconv.Itoa(os.Getpid()), "x").want(0)
	renewed := func() any {
		return document(t, start(t, store, "who", "--json", "x").want(0).out.String())["holders"].([]any)[0].(map[string]any)["renewed_at"]
	}
	first := renewed()
	servertest.Eventually(t, waitTimeout, "a renewal", func() bool { return renewed() != first })
	start(t, store, "break", "--now", "--yes", "--reason", "the test is over", "x").want(0) // makes the keeper exit
}

// stillRuns reports whether a process exists and is not a zombie.
func stillRuns(pid int) bool {
	stat, err := exec.Command("ps", "-o", "stat=", "-p", strconv.Itoa(pid)).Output()
	return err == nil && !strings.HasPrefix(strings.TrimSpace(string(stat)), "Z")
}

func TestTheKeeperEndsWhenTheLockIsReleased(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		doc := document(t, start(t, store, "acquire", "--json", "--for-pid", strconv.Itoa(os.Getpid()), "x").want(0).out.String())
		keeper := int(doc["keeper_pid"].(float64))
		withToken(t, store, doc["token"].(string), "release", "x").want(0)
		servertest.Eventually(t, waitTimeout, "the keeper to end", func() bool { return !stillRuns(keeper) })
		start(t, store, "is-held", "x").want(codeFree)
	})
}

func TestLockOfKilledKeeperRemainsUntilExpiry(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		doc := document(t, start(t, store, "acquire", "--json", "--for-pid", strconv.Itoa(os.Getpid()), "--ttl", longTTL, "x").want(0).out.String())
		if err := syscall.Kill(int(doc["keeper_pid"].(float64)), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		start(t, store, "acquire", "--ttl", longTTL, "x").want(codeHeld)
	})
}

// The keeper must not inherit the stdout or stderr pipe.
func TestCommandSubstitutionDoesNotWaitForTheKeeper(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	out := shellRun(t, store, `
		eval "$("$REDLATCH" acquire --for-pid $$ --export x 2>&1)" || exit
		"$REDLATCH" is-held x && echo held
		"$REDLATCH" who x | grep -c "pid $$"`)
	if out != "held\n1\n" {
		t.Errorf("output = %q", out)
	}
	servertest.Eventually(t, waitTimeout, "the lock to be free", func() bool { return start(t, store, "is-held", "x").code() == codeFree })
}

// The keeper is visible in process listings for as long as the lock is held.
func TestTheKeeperShowsNoPassword(t *testing.T) {
	t.Parallel()
	const password = "Sw0rdfish-78"
	server := servertest.Redis(t, servertest.RedisConfig{Password: password})
	user := exec.Command("sleep", "1000")
	if err := user.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = user.Process.Kill(); _, _ = user.Process.Wait() }()
	doc := document(t, start(t, server.URL(), "acquire", "--json", "--for-pid", fmt.Sprint(user.Process.Pid), "x").want(0).out.String())
	list, err := exec.Command("ps", "-ww", "-o", "args=", "-p", fmt.Sprint(doc["keeper_pid"])).Output()
	if err != nil || strings.Contains(string(list), password) || strings.Contains(string(list), server.Addr()) {
		t.Errorf("ps shows %q, %v", list, err)
	}
}
