package e2e

import (
	"strings"
	"testing"
)

func TestBreakPromptsAtTerminal(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	holder := start(t, store, "run", "--owner", evil, "jobs/x", "--", "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")

	person, printed, _ := atTerminal(t, store, `"$REDLATCH" break jobs/x; echo "code $?"; read end`)
	waitForOutput(t, printed, "Type the lock name to break it: ")
	for _, part := range []string{"jobs/x is held by me", "THE HOLDER LOOKS ALIVE", "must reject writes with fence"} {
		waitForOutput(t, printed, part)
	}
	typeText(t, person, "y\n")
	waitForOutput(t, printed, "the name does not match; nothing was changed")
	waitForOutput(t, printed, "code 64")
	start(t, store, "is-held", "jobs/x").want(0)

	person, again, _ := atTerminal(t, store, `"$REDLATCH" break jobs/x; echo "code $?"; read end`)
	waitForOutput(t, again, "Type the lock name to break it: ")
	typeText(t, person, "jobs/x\n")
	waitForOutput(t, again, "Reason (for the holder and the audit log): ")
	typeText(t, person, "stuck on a dead mount\n")
	waitForOutput(t, again, "broken: jobs/x, fence ")
	waitForOutput(t, again, "code 0")
	holder.want(codeLost)
	wantContains(t, holder.err.String(), "stuck on a dead mount")
	if text := printed.String() + again.String(); strings.ContainsAny(text, "\x1b\u202e") {
		t.Errorf("untrusted text is not escaped: %q", text)
	}
}
