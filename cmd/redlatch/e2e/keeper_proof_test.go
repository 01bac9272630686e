//go:build unix && proof

package e2e

import (
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// The keeper renews in time, and the lock expires after the keeper is killed.
func TestAKeeperWithAShortLease(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		doc := document(t, start(t, store, "acquire", "--json", "--for-pid", strconv.Itoa(os.Getpid()), "--ttl", "2s", "x").want(0).out.String())
		until := time.Now().Add(5 * time.Second)
		servertest.Eventually(t, waitTimeout, "two TTLs to pass", func() bool {
			start(t, store, "is-held", "x").want(0)
			return time.Now().After(until)
		})
		if err := syscall.Kill(int(doc["keeper_pid"].(float64)), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		start(t, store, "acquire", "--ttl", longTTL, "x").want(codeHeld)
		acquired(t, store, "-w", "20", "-q", "x")
	})
}
