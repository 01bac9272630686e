package app

import (
	"context"
	"errors"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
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
	if strings.Contains(s.Name, "*") && inventory.State(&s.Queue) == inventory.Free {
		a.Infof("%s is treated as a lock name, not a pattern; use redlatch ls to find matching locks", view.Quote(s.Name))
	}
}

// ReportSearchError reports a failed search for once jobs, unless the user lacks permission to list.
func (a *App) ReportSearchError(name string, err error) {
	if err != nil && !errors.Is(err, redlatch.ErrDenied) {
		a.Infof("cannot check %s for once jobs: %s", lease.Printable(name), diagnose.Explain(err).Message)
	}
}
