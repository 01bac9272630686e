//go:build unix && proof

package failover

import (
	"flag"
	"testing"
)

var rounds = flag.Int("rounds", 3, "failovers per mode")

func TestStrictFailoverPreservesExclusion(t *testing.T) {
	t.Parallel()
	sum, err := Run(t.Context(), Options{Rounds: *rounds, Strict: true, Log: t.Logf})
	t.Log("waiting for all replicas: ", sum)
	if err != nil {
		t.Fatal(err)
	}
	if sum.Doubles > 0 {
		t.Errorf("%d locks had two holders", sum.Doubles)
	}
	if sum.Refused < sum.Rounds {
		t.Errorf("only %d of %d unreplicated acquisitions were rejected", sum.Refused, sum.Rounds)
	}
	if sum.Rounds == 0 {
		t.Error("no valid round")
	}
}

// The control: without waiting for replicas, the same scenario produces two holders.
func TestAsyncFailoverAllowsTwoHolders(t *testing.T) {
	t.Parallel()
	sum, err := Run(t.Context(), Options{Rounds: *rounds, Log: t.Logf})
	t.Log("waiting for none: ", sum)
	if err != nil {
		t.Fatal(err)
	}
	if sum.Doubles == 0 {
		t.Error("no lock had two holders; the scenario is ineffective")
	}
}
