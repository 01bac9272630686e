// Package admin breaks locks and maintains the audit log. It does not prompt or print.
package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

// BreakOptions selects a holder and specifies how to break its lock.
type BreakOptions struct {
	Fence   uint64 // 0 selects the only holder
	Reason  string
	Now     bool // free the lock without waiting for the holder to stop
	Take    bool // block new holders for TakeFor
	TakeFor time.Duration
	Via     string // the interface that requested the break, for the audit record
}

func (o *BreakOptions) lockerOptions(e lease.Entry, by string) redlatch.BreakOptions {
	how := redlatch.BreakOptions{Fence: e.Ticket, By: by, Reason: o.Reason}
	switch {
	case o.Take:
		how.Take = o.TakeFor
	case o.Now, inventory.IsReservation(e.Owner):
		how.Now = true // a reservation has no process to wait for
	}
	return how
}

// MaxReason is the longest reason, in bytes, that fits in a seal on every store.
const MaxReason = 1000

// Break revokes the lock from t, unless it has changed hands, and returns a record for the audit
// log. store is the redacted URL.
func Break(ctx context.Context, locks *redlatch.Locker, store string, t *Target, o *BreakOptions) (AuditRecord, error) {
	record := newAuditRecord(t.Name, store, t.Holder, &t.Queue, locks.Owner(), o)
	broken, err := locks.Break(ctx, t.Name, o.lockerOptions(t.Holder, locks.Owner().Name))
	if err != nil {
		return AuditRecord{}, ExplainBreakError(t.Name, err)
	}
	if !inventory.IsReservation(t.Holder.Owner) {
		record.MayWorkMS = broken.Left.Milliseconds()
	} else if o.Take {
		// No process will acknowledge the break, so do it here. If this fails, the name stays
		// blocked until the reservation would have expired.
		_ = locks.Release(ctx, t.Name, t.Holder.Token().String())
	}
	return record, nil
}

// DryRun returns a record of what Break would do.
func DryRun(by redlatch.Owner, store string, t *Target, o *BreakOptions) AuditRecord {
	record := newAuditRecord(t.Name, store, t.Holder, &t.Queue, by, o)
	record.Outcome = "dry_run"
	return record
}

// AlreadyFree returns the record for a lock that had no holder to break.
func AlreadyFree(by redlatch.Owner, name string) AuditRecord {
	return AuditRecord{Schema: auditSchema, Outcome: "already_free", Name: name, By: Actor{by.Name, by.Host}}
}

// ExplainBreakError describes a break that failed because the lock was released or changed hands.
func ExplainBreakError(name string, err error) error {
	var held *redlatch.HeldError
	switch {
	case errors.As(err, &held):
		return &exit.Error{
			Code: exit.Held, Kind: "held", Message: fmt.Sprintf("%s is now held by %s", lease.Printable(name), view.OwnerText(held.Holder.Owner, held.Holder.Foreign)),
			Hint: "nothing was changed",
		}
	case errors.Is(err, redlatch.ErrNotHeld):
		return &exit.Error{Code: exit.Held, Kind: "held", Message: "the lock " + lease.Printable(name) + " was released or expired in the meantime", Hint: "nothing was changed"}
	}
	return err
}
