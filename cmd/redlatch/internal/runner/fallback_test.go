package runner

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// failingJoins is a store whose joins fail with err.
type failingJoins struct {
	driver.Store

	err error
}

func (s failingJoins) Join(context.Context, string, lease.Claim) (lease.Standing, error) {
	return lease.Standing{}, s.err
}

func TestUnrecognizedErrorDoesNotRunJobUnlocked(t *testing.T) {
	for _, cause := range []error{errDown, fmt.Errorf("%w: untrusted certificate", context.DeadlineExceeded)} {
		synctest.Test(t, func(t *testing.T) {
			o := NewOptions()
			o.OnUnavailable = UnavailableRun
			fault := &driver.Fault{Err: cause, Unrecognized: true}
			r := jobOn(t, failingJoins{memstore.New(), fault}, &o)
			f := diagnose.Explain(r.runLocked())
			if r.result.Outcome == "unlocked_run" || f.Code != exit.Unavailable || !strings.Contains(f.Message, "only to a recognized outage; nothing was run") {
				t.Errorf("%v: outcome %q, exit code %d: %s", cause, r.result.Outcome, f.Code, f.Message)
			}
		})
	}
}
