package demo

import (
	"context"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
)

// writeAudit fills the audit trail by performing an operator's actions. One pause remains.
func (s *Store) writeAudit(ctx context.Context) error {
	console, err := s.newClient("oncall", "bastion", "redlatch")
	if err != nil {
		return err
	}
	victim, err := s.newClient("deploy", "ci-2", "migrate.sh")
	if err != nil {
		return err
	}
	held, err := victim.TryLock(ctx, "db/migrate", redlatch.Options{})
	if err != nil {
		return err
	}
	defer func() { _ = held.Unlock() }() // acknowledges the break

	op := admin.Operator{Locks: console, Store: "mem:", Via: "cli"}
	if _, err := op.Pause(ctx, "nightly/", 2*time.Hour, "database upgrade"); err != nil {
		return err
	}
	if _, err := op.BreakFence(ctx, "db/migrate", held.Fence(), "migration hung on a table lock"); err != nil {
		return err
	}
	if _, err := op.Resume(ctx, "nightly/"); err != nil {
		return err
	}
	_, err = op.Pause(ctx, "search/", 3*time.Hour, "moving to the new search cluster")
	return err
}
