package quorum_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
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

// One server grants the lock, one has another claim, and the third hangs.
func TestSplitVoteWithAHungServerIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		claim := func() lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true} }
		if _, err := nodes[0].now.Join(t.Context(), "x", claim()); err != nil {
			t.Fatal(err)
		}
		nodes[2].state = hangs
		if _, err := locker(t, nodes).TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("TryLock = %v, want ErrHeld", err)
		}
		for _, timeout := range []time.Duration{100 * time.Millisecond, time.Second, lease.InnerTimeout} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			st, err := newQuorum(t, nodes).Join(ctx, "x", claim())
			cancel()
			if st.State == lease.Held || driver.Outage(err) {
				t.Errorf("Join within %v = %v, %v; want neither a grant nor an outage", timeout, st.State, err)
			}
		}
	})
}
