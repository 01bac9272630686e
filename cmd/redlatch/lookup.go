package main

import (
	"context"
	"errors"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/lease"
)

// lockStatus is a lock together with the once jobs that use its name.
type lockStatus struct {
	inventory.Lock

	periods []inventory.Lock // every NAME@PERIOD, read only if the lock itself is free
	running []inventory.Lock // the periods in which a job is running
}

// lookup reads the status of a name that the user typed.
func (a *app) lookup(ctx context.Context, locks *redlatch.Locker, name string) (*lockStatus, error) {
	q, err := locks.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	s := &lockStatus{Lock: inventory.Lock{Name: name, Queue: q}}
	if inventory.State(&q) != inventory.Free {
		return s, nil
	}
	s.periods = a.periods(ctx, locks, name)
	s.running = inventory.Running(name, s.periods)
	if strings.Contains(name, "*") {
		a.info("%s is treated as a lock name, not a pattern; use redlatch ls to find matching locks", quoted(name))
	}
	return s, nil
}

// periods returns the once locks of name. A failure is not fatal, because listing may need more
// servers or permissions than reading the lock itself.
func (a *app) periods(ctx context.Context, locks *redlatch.Locker, name string) []inventory.Lock {
	periods, err := inventory.Periods(ctx, locks, name)
	if err != nil && ctx.Err() == nil && !errors.Is(err, redlatch.ErrDenied) {
		a.info("cannot check %s for once jobs: %s", lease.Printable(name), explain(err).msg)
	}
	return periods
}

// statusJSON returns the document that who and is-held print.
func (a *app) statusJSON(s *lockStatus, store string) lockJSON {
	doc := lockOf(s.Name, store, &s.Queue)
	doc.Unread, doc.OnceRunning = a.unread(), len(s.running) > 0
	for _, p := range s.periods {
		doc.Once = append(doc.Once, lockOf(p.Name, store, &p.Queue))
	}
	return doc
}
