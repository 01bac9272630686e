package jobcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/period"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/once"
)

// codeNoSuccess is the exit code of --require-success when no run has succeeded.
const codeNoSuccess = 1

// onceStatus implements --status and --reset.
func onceStatus(a *app.App, args []string, o *onceOptions, p *period.Period) error {
	switch {
	case len(args) == 0:
		return exit.Usagef("the lock name is missing")
	case len(args) > 1:
		first := args[1]
		if first == "--" && len(args) > 2 {
			first = args[2]
		}
		return exit.Usagef("--status and --reset do not take a command, got %s", view.Quote(first))
	}
	lock, err := p.LockName(args[0])
	if err := cmp.Or(err, admin.CheckNotRecord(lock)); err != nil {
		return err
	}
	if o.reset && !o.yes {
		f := exit.Usagef("--reset allows the job to run again in this period")
		f.Hint = "add --yes to confirm"
		return f
	}
	a.ReadOnly = true
	return a.WithLocker(redlatch.Config{Owner: redlatch.Owner{Name: o.Owner}}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		if err := a.RejectPattern(ctx, locks, p.Key); err != nil {
			return err
		}
		var cleared *bool
		if o.reset {
			was, err := resetPeriod(a, ctx, locks, p)
			if was {
				op := a.Operator(locks, store)
				record := op.NewRecord(admin.Reset, lock)
				record.Reason = o.Note
				op.Record(ctx, record)
			}
			if err != nil || !a.JSON {
				return err
			}
			cleared = &was
		}
		s, err := p.Status(ctx, locks)
		if err != nil {
			return err
		}
		if o.status {
			a.ExitCode = statusExitCode(&s, o)
		}
		if a.JSON {
			a.PrintJSON(a.Stdout, s.JSON(p, store, cleared))
		} else {
			fmt.Fprintf(a.Stdout, "%s: %s\n", p.DisplayName(), s.Text())
		}
		return nil
	})
}

// resetPeriod clears the period's records and reports whether a run or attempt had been counted.
func resetPeriod(a *app.App, ctx context.Context, locks *redlatch.Locker, p *period.Period) (bool, error) {
	cleared, err := once.Reset(ctx, locks, p.Key, p.Window, p.Asked)
	switch {
	case err != nil:
		return cleared, err
	case cleared:
		a.Infof("%s: reset; the job can run again", p.DisplayName())
	default:
		a.Infof("%s has not completed; the job can already run", p.DisplayName())
	}
	return cleared, nil
}

func statusExitCode(s *period.Status, o *onceOptions) int {
	switch {
	case o.requireSuccess && (s.Done == nil || s.Done.Failed):
		return codeNoSuccess
	case o.requireSuccess:
		return 0
	case len(s.Running) > 0:
		return o.ConflictCode
	case s.Done != nil, o.attempts > 0 && len(s.Attempts) >= o.attempts:
		return o.doneCode
	}
	return 0
}
