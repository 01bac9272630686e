package main

import (
	"context"
	"errors"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/lease"
)

// lookup reads the status of a name that the user typed.
func (a *app) lookup(ctx context.Context, locks *redlatch.Locker, name string) (*inventory.Status, error) {
	s, err := inventory.Lookup(ctx, locks, name)
	if err == nil {
		a.reportCaveats(s)
	}
	return s, err
}

// reportCaveats explains why a lock may be reported as free although a job is running.
func (a *app) reportCaveats(s *inventory.Status) {
	a.reportSearchError(s.Name, s.SearchErr)
	if strings.Contains(s.Name, "*") && inventory.State(&s.Queue) == inventory.Free {
		a.info("%s is treated as a lock name, not a pattern; use redlatch ls to find matching locks", quoted(s.Name))
	}
}

// reportSearchError reports a failed search for once jobs, unless the user lacks permission to list.
func (a *app) reportSearchError(name string, err error) {
	if err != nil && !errors.Is(err, redlatch.ErrDenied) {
		a.info("cannot check %s for once jobs: %s", lease.Printable(name), explain(err).msg)
	}
}

// statusJSON returns the document that who and is-held print.
func (a *app) statusJSON(s *inventory.Status, store string) lockJSON {
	doc := lockOf(s.Name, store, &s.Queue)
	doc.Unread, doc.OnceRunning = a.unread(), len(s.Running) > 0
	for _, p := range s.Periods {
		doc.Once = append(doc.Once, lockOf(p.Name, store, &p.Queue))
	}
	return doc
}
