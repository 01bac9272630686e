//go:build unix

package herd

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/verify/client"
)

func init() { client.Silence() }

// Run returns once every waiter has rejoined the queue on the restarted server.
func TestAllWaitersRejoinAfterRestart(t *testing.T) {
	t.Parallel()
	r, err := Run(t.Context(), Config{Waiters: 20, Names: 5, TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	if r.Failed > 0 {
		t.Errorf("%d waiters failed", r.Failed)
	}
}

func TestEachLossIsReportedOnce(t *testing.T) {
	t.Parallel()
	r, err := Run(t.Context(), Config{Holds: 100, TTL: 9 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	if r.Twice > 0 {
		t.Errorf("%d duplicate loss events", r.Twice)
	}
}
