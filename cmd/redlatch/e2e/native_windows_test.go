//go:build native

// These tests cannot pass under Wine 8.0, which does not deliver Ctrl-Break, and whose cmd.exe expands
// variables in text that it has already expanded.

package e2e

import (
	"testing"

	"golang.org/x/sys/windows"
)

// The inner run passes the request on to its own command, which is in another process group.
func TestStopSendsCtrlBreakThroughANestedRun(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string]uint32{"console": windows.CREATE_NO_WINDOW, "no console": windows.DETACHED_PROCESS} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := redisURL(t)
			inner := append([]string{binary}, under("run --reentrant job", role("listen")...)...)
			p := startWithFlags(t, flags, store, under("run --grace 3m --ttl "+longTTL+" job", inner...)...)
			p.waitFor(&p.out, "listening")
			start(t, store, "break", "--yes", "--reason", "test", "job").want(0)
			wantContains(t, p.want(codeLost).out.String(), "received Ctrl-Break")
		})
	}
}

func TestBatchArgumentsAreNotExpanded(t *testing.T) {
	t.Parallel()
	testBatchArguments(t, []string{"%OS%", "100%", "%1", "%%", "%cd%"})
}
