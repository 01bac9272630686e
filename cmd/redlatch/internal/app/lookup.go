package app

import (
	"context"
	"errors"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// Lookup reads the status of a name that the user typed.
func (a *App) Lookup(ctx context.Context, locks *redlatch.Locker, name string) (*inventory.Status, error) {
	s, err := inventory.Lookup(ctx, locks, name)
	if err == nil {
		a.ReportCaveats(s)
	}
	return s, err
}

// ReportCaveats explains why a lock may be reported as free although a job is running.
func (a *App) ReportCaveats(s *inventory.Status) {
	a.ReportSearchError(s.Name, s.SearchErr)
	if !a.Literal && strings.Contains(s.Name, "*") && inventory.State(&s.Queue) == inventory.Free {
		a.Infof("%s is treated as a lock name, not a pattern; use redlatch ls to find matching locks", view.Quote(s.Name))
	}
}

// ReportSearchError reports a failed search for once jobs, unless the user lacks permission to list.
func (a *App) ReportSearchError(name string, err error) {
	if err != nil && !errors.Is(err, redlatch.ErrDenied) {
		a.Infof("cannot check %s for once jobs: %s", lease.Printable(name), diagnose.Explain(err).Message)
	}
}

// ReadPauses returns the active pauses, for display. It reports a failure instead of returning it,
// and ignores one that only means that this user or namespace has no access to pauses.
func (a *App) ReadPauses(ctx context.Context, records *jobstate.Store) jobstate.Pauses {
	rules, err := records.Pauses(ctx)
	if errors.Is(err, redlatch.ErrUnavailable) {
		rules, err = records.Pauses(ctx) // one timeout should not make a paused job look late
	}
	if err != nil && !RecordsInaccessible(err) {
		a.Warnf("cannot check for pauses: %s", diagnose.Explain(err).Message)
	}
	return rules
}

// RecordsInaccessible reports whether err means that the user's permissions, the store or the length
// of the namespace rule out pauses and history. Warning about that would make cron mail every run.
func RecordsInaccessible(err error) bool {
	return errors.Is(err, redlatch.ErrDenied) || errors.Is(err, redlatch.ErrUnsupported) || errors.Is(err, redlatch.ErrInvalid)
}
