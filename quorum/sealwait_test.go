package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

// A seal ends at different times on the servers, so one can still have it when the name is held again.
func TestSealOnAMinorityDoesNotEndAWaitForTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		sealNode(t, nodes[2], lease.Seal{For: time.Second, Value: "old"})
		held, err := locker(t, nodes).Lock(t.Context(), "n", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		nodes[1].set(func(n *node) { n.late = time.Millisecond }) // so that a round includes the seal
		time.AfterFunc(2*time.Second, func() { _ = held.Unlock() })

		next, err := locker(t, nodes).Lock(t.Context(), "n", redlatch.Options{OnSeal: lease.SealFail})
		if err != nil {
			t.Fatalf("the wait ended with %v, want the lock", err)
		}
		if err := next.Unlock(); err != nil {
			t.Error(err)
		}
	})
}
