//go:build unix

package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestRetryStartPrecedesLocalFallback(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	local := func(name string, args ...string) *proc {
		return start(t, server.URL(), slices.Concat(args, []string{"--on-unavailable", "local", name, "--", "sh", "-c", "echo degraded=${REDLATCH_DEGRADED-no}"})...)
	}
	start(t, server.URL(), "acquire", "--ttl", "1h", "held").want(0)
	waiter := local("held", "run", "--retry-start", "10m", "-w", "forever")
	waiter.waitFor(&waiter.err, "waiting for held")
	server.Kill()
	retrying := []*proc{waiter, local("run", "run", "--retry-start", "10m"), local("once", "once", "--every", "1h", "--retry-start", "10m")}
	for _, p := range retrying {
		p.waitFor(&p.err, "trying for up to 10m")
	}

	for _, args := range [][]string{{"run", "--retry-start", "0.5"}, {"run", "--retry-start", "10m", "-w", "0.5"}} {
		began := time.Now()
		wantContains(t, local("x", args...).want(0).out.String(), "degraded=1")
		if took := time.Since(began); took < 500*time.Millisecond {
			t.Errorf("%q fell back after %v", args, took)
		}
	}

	server.Restart() // without its data, so the waiter's lock is free
	for _, p := range retrying {
		wantContains(t, p.want(0).out.String(), "degraded=no")
	}
}
