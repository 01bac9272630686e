// Package period reads and writes the records of a once job for one period.
package period

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// DefaultKeep is how long the record of a slot is kept by default.
const DefaultKeep = 30 * 24 * time.Hour

// ParseUnit returns the calendar period with the given name.
func ParseUnit(name string) (unit once.Unit, ok bool) {
	unit, ok = map[string]once.Unit{"hour": once.Hour, "day": once.Day, "week": once.Week, "month": once.Month}[name]
	return unit, ok
}

// Period is the period that contains Now, the time at which a run was requested. SkipError, Begin
// and Record do nothing on a nil Period.
type Period struct {
	Window     once.Window
	Name       string // without the period suffix
	Now        time.Time
	DoneCode   int // exit code for a skipped run
	KeepFailed bool
	Attempts   int // 0 means unlimited
}

// LockName sets p.Name and returns the name of the lock for this period.
func (p *Period) LockName(name string) (string, error) {
	if err := lease.CheckName(name); err != nil {
		return "", exit.Usagef("%v", err)
	}
	p.Name = name
	full := p.Window.Lock(name, p.Now)
	if err := lease.CheckName(full); err != nil {
		return "", exit.Usagef("invalid name after adding the period, %s: %v", lease.Printable(full), err)
	}
	return full, nil
}

// DisplayName returns the job and period for use in messages.
func (p *Period) DisplayName() string {
	if slot := p.Window.Name(p.Now); slot != "" {
		return lease.Printable(p.Name) + " for " + lease.Printable(slot)
	}
	return lease.Printable(p.Name)
}

// SkipError explains an error that means the job is already done or has no attempts left. It
// returns nil for other errors.
func (p *Period) SkipError(err error) *exit.Error {
	if p == nil {
		return nil
	}
	if spent, ok := errors.AsType[*once.SpentError](err); ok {
		return &exit.Error{
			Code: p.DoneCode, Kind: "spent", Message: p.DisplayName() + " has no attempts left: " + view.AttemptsText(spent.Attempts) + "; nothing was run",
			Hint: "use --reset to allow another run",
		}
	}
	sealed, ok := errors.AsType[*redlatch.SealedError](err)
	if !ok {
		return nil
	}
	done := once.Recorded(sealed.Seal)
	if done == nil {
		return nil // blocked by an operator
	}
	f := &exit.Error{Code: p.DoneCode, Kind: "done", Message: p.DisplayName() + " was already " + view.DoneText(*done, sealed.Seal.For) + "; nothing was run"}
	if done.Failed {
		f.Hint = "use --reset to allow another run"
	}
	return f
}

// Begin records an attempt, or returns an error if none are left.
func (p *Period) Begin(ctx context.Context, locks *redlatch.Locker, held *redlatch.Held) error {
	if p == nil || p.Attempts == 0 {
		return nil
	}
	return once.Begin(ctx, locks, held, p.Window, p.Attempts, p.Now)
}

// Record returns the record to store for a finished run, or nil if the job may be retried.
func (p *Period) Record(held *redlatch.Held, began time.Time, code int, stopped bool) *once.Done {
	if p == nil || held == nil || (code != 0 || stopped) && !p.KeepFailed {
		return nil
	}
	var failed error
	if code != 0 || stopped {
		failed = fmt.Errorf("exit code %d", code)
	}
	d := once.Record(held, began, "", failed)
	return &d
}
