//go:build unix && proof

package cases

import "testing"

// This is a proof test because a two-second machine stall hides the overlap.
func TestHoldsOverlapWithoutDriftAllowance(t *testing.T) {
	t.Parallel()
	if early := overlap(t, 0); early <= 0 {
		t.Errorf("the second hold began %v after the first ended, want an overlap", -early)
	}
}
