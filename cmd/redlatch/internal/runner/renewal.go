package runner

import (
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/internal/duration"
)

// reportRenewal reports when renewals start failing, with the time remaining, and when they
// recover.
func (r *job) reportRenewal(held *redlatch.Held) {
	if held == nil || !held.Valid() {
		return // a loss is reported separately
	}
	if r.Muted {
		return // the run may still succeed
	}
	switch err := r.waiter.store.lastRenewalError(); {
	case err != nil && !r.renewalFailureReported:
		left := time.Until(held.Until()) - r.o.stopMargin()
		r.Warnf("%s: %s; %s cannot be renewed and will be lost in %s unless the store recovers", r.store.Name, diagnose.Explain(err).Message, r.name, duration.Format(max(left, 0).Round(time.Second)))
		r.renewalFailureReported = true
	case err == nil && r.renewalFailureReported:
		r.Infof("renewal of %s has resumed", r.name)
		r.renewalFailureReported = false
	}
}
