//go:build unix && proof

package e2e

import (
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The holder never acknowledges the break.
func TestBreakTakeBlocksUntilLeaseExpires(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		acquired(t, store, "--ttl", "4s", "x")
		start(t, store, "break", "--take", "--for", "1h", "--yes", "--reason", "mine", "--owner", "ann", "x").want(0)
		wantContains(t, start(t, store, "hold", "--end", "--owner", "ann", "x").want(codeHeld).err.String(), "may still be running for")
		servertest.Eventually(t, waitTimeout, "the broken lease to expire", func() bool {
			return start(t, store, "hold", "--end", "--owner", "ann", "x").code() == 0
		})
		start(t, store, "is-held", "x").want(codeFree)
	})
}
