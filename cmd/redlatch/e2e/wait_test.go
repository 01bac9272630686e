//go:build unix

package e2e

import (
	"net"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestWait(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		start(t, store, "wait", "x").want(0)
		token := acquired(t, store, "--ttl", "1h", "--owner", "me", "x")
		wantContains(t, start(t, store, "wait", "--timeout", shortWait, "x").want(codeHeld).err.String(), "x is held by me", "gave up after 5s")
		wantContains(t, start(t, store, "wait", "--json", "--timeout", shortWait, "x").want(codeHeld).err.String(), `"code":"wait_timeout"`)
		p := start(t, store, "wait", "x")
		p.waitFor(&p.err, "waiting for x - held by me")
		stopped := start(t, store, "wait", "x")
		stopped.waitFor(&stopped.err, "waiting for x").signal(syscall.SIGINT)
		stopped.want(128 + int(syscall.SIGINT))
		start(t, store, "release", "x", token).want(0)
		p.want(0)
		start(t, store, "is-held", "x").want(codeFree)

		start(t, store, "run", "--hold-at-least", "1h", "y", "--", "true").want(0)
		wantContains(t, start(t, store, "wait", "--timeout", shortWait, "y").want(codeHeld).err.String(), "y is blocked for")
		start(t, store, "run", "--hold-at-least", "1s", "z", "--", "true").want(0)
		start(t, store, "wait", "z").want(0)
	})
}

// The timeout applies even if the server does not respond.
func TestAWaitForAServerThatHangs(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	wantContains(t, start(t, "redis://"+silent.Addr().String(), "wait", "--timeout", "0.2", "x").want(codeUnavailable).err.String(), "no response within 1.2s", "check that the server is running")
}

// If the store or this process stalls only at the end of the wait, the last known lock state is
// reported.
func TestWaitWhenLastPollTimesOut(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	acquired(t, server.URL(), "--ttl", longTTL, "--owner", "me", "x")
	p := start(t, server.URL(), "wait", "--timeout", "2", "x")
	p.waitFor(&p.err, "waiting for x")
	server.Stop()
	defer server.Continue()
	wantContains(t, p.want(codeHeld).err.String(), "x is held by me", "gave up after 2s")
}
