//go:build linux && proof

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/servertest"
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
			continue // which end nobody, or are the C library's own
		}
		signalsOfCommands = append(signalsOfCommands, sig)
	}
}

// TestShortLeases has leases that a slow machine outlives.
func TestShortLeases(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		for _, grace := range []string{"0", "0.8"} {
			p, clan := startClan(t, store, "--ttl", "6s", "--grace", grace)
			next := clan.next(store)
			next.says(&next.err, "waiting for x")
			p.signal(syscall.SIGKILL)
			next.want(0)
			clan.mustBeGone()
		}
		p, clan := startClan(t, store, "--ttl", "4.5s", "--grace", "0.5")
		next := clan.next(store)
		next.says(&next.err, "waiting for x")
		p.signal(syscall.SIGSTOP)
		next.want(0)
		clan.mustBeGone()
		p.signal(syscall.SIGCONT)
		has(t, p.want(codeLost).err.String(), "LOST x")

		if p := start(t, store, "run", "--ttl", "3.3s", "--grace", "0", "x", "--", "sh", "-c", "sleep 4.5; exit 3").want(3); p.err.String() != "" {
			t.Errorf("a command that outlives its first lease: it says %q", p.err.String())
		}
	})
}

// TestMaxRuntimeMeansAllOfThem has the time over under a clan, which has to be there by then.
func TestMaxRuntimeMeansAllOfThem(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{nil, {"--no-guard"}} {
		p, clan := startClan(t, redisURL(t), append(flags, "--max-runtime", "3", "--grace", "0.3")...)
		p.want(codeMaxRuntime)
		clan.mustBeGone()
	}
	for _, harm := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		p, clan := startClan(t, redisURL(t), "--max-runtime", "3", "--grace", "0.3")
		if err := syscall.Kill(p.guard(), harm); err != nil {
			t.Fatal(err)
		}
		p.want(codeMaxRuntime)
		clan.mustBeGone()
	}
}

// TestTheGroupEndsBeforeItsLease: the store is gone, and nobody can have the lock before the command has ended.
func TestTheGroupEndsBeforeItsLease(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	const ttl = 4 * time.Second
	p := start(t, server.URL(), "run", "--ttl", ttl.String(), "--grace", "0.2", "-c", stubborn, "x")
	group := p.number()
	server.Kill()
	passesOn := time.Now().Add(ttl) // the last renewal was before this moment
	servertest.Eventually(t, patience, "the end of the group", func() bool { return groupGone(t, group) })
	if late := time.Since(passesOn); late > 0 {
		t.Errorf("the group was alive until %v after others could have had the lock", late)
	}
	p.want(codeLost)
}
