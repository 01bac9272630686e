package redlatch

import (
	"context"
	"errors"
	"log/slog"

	"github.com/redlatch/redlatch/driver"
)

// recordCampaign logs the first of a candidate's consecutive failed calls, because it would otherwise
// look like a standby. A series can span several requests.
func (r *request) recordCampaign(ctx context.Context, err error) {
	const candidateLabel = "campaigns" // set by elect.Candidacy
	if r.o.Labels[candidateLabel] == "" || driver.Closed(err) {
		return
	}
	storeResponded := err == nil || !errors.Is(storeError(ctx, err), ErrUnavailable)
	if storeResponded {
		r.l.failingCampaigns.Delete(r.name)
	} else if _, warned := r.l.failingCampaigns.LoadOrStore(r.name, true); !warned {
		slog.WarnContext(ctx, "redlatch: cannot campaign; retrying", "election", r.l.callerName(r.name), "error", err)
	}
}
