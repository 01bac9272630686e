//go:build proof && linux

package e2e

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// After a loss, redlatch waits 10 s for the survivors before it gives up.
func TestSurvivorsOfALossAreReported(t *testing.T) {
	t.Parallel()
	for _, subcommand := range []string{"run", "elect --once"} {
		t.Run(subcommand, func(t *testing.T) {
			t.Parallel()
			store := redisURL(t)
			p, finish := startWithoutKill(t, store, subcommand+" --history --grace 0.1s x", stubbornScript)
			p.waitFor(&p.out, "started")
			start(t, store, "break", "--yes", "--reason", "stuck", "x").want(0)
			p.waitFor(&p.err, survivorWarning)
			wantSurvivorsRecorded(t, store, "lost", "broken")
			finish() // the script keeps the output open
			wantNoClaimOfAStop(t, p.want(codeLost))
		})
	}
}

func TestCandidateWaitsForItsSurvivors(t *testing.T) {
	t.Parallel()
	const inOwnSession = `setsid sh -c '` + stubbornScript + `' "$0" & wait`
	for name, c := range map[string]struct{ flags, script string }{
		"guard":           {"", stubbornScript},
		"no guard":        {"--no-guard", stubbornScript},
		"hook":            {"--on-lost true", stubbornScript},
		"another session": {"--on-lost true", inOwnSession},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := redisURL(t)
			p, finish := startWithoutKill(t, store, "elect --history --grace 0.1s "+c.flags+" x", c.script)
			p.waitFor(&p.out, "started")
			start(t, store, "resign", "x").want(0)
			p.waitFor(&p.err, "campaigning for x again after they have exited")
			wantNoClaimOfAStop(t, p)
			wantSurvivorsRecorded(t, store, "lost", "told to resign")

			time.Sleep(4 * time.Second) // longer than the delay before a second campaign
			if n := strings.Count(p.out.String(), "started"); n != 1 {
				t.Fatalf("the command has started %d times while its first copy runs", n)
			}
			finish() // the next copy exits with 0 at once, which ends the election
			if n := strings.Count(p.want(0).out.String(), "started"); n != 2 {
				t.Errorf("the command has started %d times, want 2", n)
			}
		})
	}
}

func TestSignalEndsTheWaitForSurvivors(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p, finish := startWithoutKill(t, store, "elect --grace 0.1s x", stubbornScript)
	p.waitFor(&p.out, "started")
	start(t, store, "resign", "x").want(0)
	p.waitFor(&p.err, "after they have exited")
	p.signal(syscall.SIGTERM)
	p.waitFor(&p.err, "interrupted")
	finish()
	p.want(128 + int(syscall.SIGTERM))
}
