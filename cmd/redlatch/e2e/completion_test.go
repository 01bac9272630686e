//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestCompletion(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		wantContains(t, start(t, "", "completion", shell).want(0).out.String(), "redlatch")
	}
	start(t, "", "completion", "ksh").want(codeUsage)

	store := redisURL(t)
	holder := start(t, store, "run", "jobs/x", "--", "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")
	servertest.Eventually(t, waitTimeout, "the name among the completions", func() bool {
		return strings.Contains(start(t, store, "__complete", "who", "jo").want(0).out.String(), "jobs/x\n")
	})
	if out := start(t, "redis://127.0.0.1:1", "__complete", "who", "jo").want(0).out.String(); !strings.HasPrefix(out, ":") {
		t.Errorf("completions without a store = %q", out)
	}
}

func TestCompletionOfFlags(t *testing.T) {
	t.Parallel()
	out := start(t, "", "__complete", "run", "--on-u").want(0).out.String()
	wantContains(t, out, "--on-unavailable\ttake ACTION if the store stays unavailable")
	wantContains(t, out, "or run (WITHOUT the lock)\n")
	wantContains(t, start(t, "", "__complete", "run", "--on-unavailable", "").want(0).out.String(), "fail\nwait\nlocal\nrun\n")
}
