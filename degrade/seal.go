package degrade

import (
	"context"

	"github.com/redlatch/redlatch/lease"
)

// A local copy of the primary's seal notifies the claims that are waiting on this host. No other
// claim may trust it, because another host can remove the original.

// localSeal returns the seal for the local store. isOnPrimary reports whether the primary has it too.
func localSeal(seal lease.Seal, isOnPrimary bool) lease.Seal {
	if !isOnPrimary && isCopy(seal) {
		seal.Reason = "stored on this host only"
	}
	return seal
}

// isCopy reports whether a local seal is a copy of one that Unseal can remove.
func isCopy(seal lease.Seal) bool {
	return seal.Closed() && seal.Victim != "" && seal.By == "" && seal.Reason == ""
}

// joinLocal joins the local store, and removes a copied seal that blocks the claim.
func (s *Store) joinLocal(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	c.Fence = 0 // the proposal goes to the primary, if it exceeds all of this host's fences
	st, err := s.local.Join(ctx, name, c)
	if err != nil || !isCopy(st.Seal) {
		return st, err
	}
	if _, err := s.local.Leave(ctx, name, st.Seal.Victim, 0, lease.Seal{}); err != nil {
		return lease.Standing{}, err
	}
	return s.local.Join(ctx, name, c)
}
