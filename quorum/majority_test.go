package quorum_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/redlatch/redlatch"
)

// The hold is on two of three servers, and one of them hangs before the first renewal.
func TestLossOfABareMajorityNamesItsCauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].state = refuses
		held, err := locker(t, nodes).TryLock(t.Context(), "x", redlatch.Options{TTL: redlatch.DefaultTTL / 10})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		nodes[2].set(func(n *node) { n.state = up })
		nodes[1].set(func(n *node) { n.state = hangs })
		<-held.Context().Done()
		if cause := context.Cause(held.Context()).Error(); !strings.Contains(cause, "does not have the lock") {
			t.Errorf("the cause is %s", cause)
		}
	})
}
