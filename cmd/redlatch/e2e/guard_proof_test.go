//go:build linux && proof

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func init() {
	exitCodesOfCommands = nil
	for code := range 256 {
		exitCodesOfCommands = append(exitCodesOfCommands, code)
	}
	signalsOfCommands = nil
	for sig := syscall.Signal(1); sig <= 64; sig++ {
		switch sig {
		case syscall.SIGCHLD, syscall.SIGCONT, syscall.SIGSTOP, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGURG, syscall.SIGWINCH, 32, 33:
			continue // not fatal, or reserved by the C library
		}
		signalsOfCommands = append(signalsOfCommands, sig)
	}
}

// These leases are short enough to expire on a slow machine.
func TestShortLeases(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		for _, grace := range []string{"0", "0.8"} {
			p, treeScript := startTree(t, store, "--ttl", "6s", "--grace", grace)
			next := treeScript.next(store)
			next.waitFor(&next.err, "waiting for x")
			p.signal(syscall.SIGKILL)
			next.want(0)
			treeScript.mustBeGone()
		}
		p, treeScript := startTree(t, store, "--ttl", "4.5s", "--grace", "0.5")
		next := treeScript.next(store)
		next.waitFor(&next.err, "waiting for x")
		p.signal(syscall.SIGSTOP)
		next.want(0)
		treeScript.mustBeGone()
		p.signal(syscall.SIGCONT)
		wantContains(t, p.want(codeLost).err.String(), "LOST x")

		if p := start(t, store, "run", "--ttl", "3.3s", "--grace", "0", "x", "--", "sh", "-c", "sleep 4.5; exit 3").want(3); p.err.String() != "" {
			t.Errorf("a command that outlives its first lease: output = %q", p.err.String())
		}
	})
}

// The whole process tree must have started before the limit expires.
func TestMaxRuntimeKillsTree(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{nil, {"--no-guard"}} {
		p, treeScript := startTree(t, redisURL(t), append(flags, "--max-runtime", "3", "--grace", "0.3")...)
		p.want(codeMaxRuntime)
		treeScript.mustBeGone()
	}
	for _, fault := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		p, treeScript := startTree(t, redisURL(t), "--max-runtime", "3", "--grace", "0.3")
		if err := syscall.Kill(p.guard(), fault); err != nil {
			t.Fatal(err)
		}
		p.want(codeMaxRuntime)
		treeScript.mustBeGone()
	}
}

// During an outage, the command must exit before another client could acquire the lock.
func TestTheGroupEndsBeforeItsLease(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	const ttl = 4 * time.Second
	p := start(t, server.URL(), "run", "--ttl", ttl.String(), "--grace", "0.2", "-c", ignoresTerm, "x")
	group := p.printedPID()
	server.Kill()
	expiry := time.Now().Add(ttl) // the last renewal was before this moment
	servertest.Eventually(t, waitTimeout, "the group to exit", func() bool { return groupGone(t, group) })
	if late := time.Since(expiry); late > 0 {
		t.Errorf("the group outlived the lease by %v", late)
	}
	p.want(codeLost)
}
