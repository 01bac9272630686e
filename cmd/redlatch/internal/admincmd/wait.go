package admincmd

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// Wait returns the wait command.
func Wait(a *app.App) *cobra.Command {
	timeout, warnings := flags.Forever, []string(nil)
	var sharing flags.Sharing
	cmd := &cobra.Command{
		Use:   "wait NAME|PREFIX/|--all",
		Short: "wait until a lock is free, without acquiring it",
		Example: `redlatch wait deploy && echo free
redlatch wait --timeout 10m deploy || echo "still busy"
redlatch pause nightly/ --for 2h && redlatch wait nightly/`,
		Long: `Wait for a job to finish, or for all jobs under a prefix, for example before maintenance.

wait polls the lock, backing off to once per second, until it is free and no once job is
running as NAME@PERIOD. With --shared or --slots, it waits until redlatch run could
acquire the lock with the same flags.

With PREFIX/ or --all, it waits until no matching lock is held, except by a reservation.
Pause the jobs first, so that no others start. A leader counts as running until it resigns.

Another process may acquire the lock immediately afterward. To act only while it is free,
use redlatch run -w.`,
		Annotations: map[string]string{help.CommonKey: "timeout all", help.ExitCodesKey: `  0  the lock is free
 64  invalid flag, name or store URL
 69  the store is unavailable
 70  internal error
 75  the wait timed out
 77  the store denied access
 78  the configuration is invalid
128+n  interrupted by signal n`},
		Args:              orAll(flags.NameOrPrefix),
		ValidArgsFunction: a.CompleteNames,
		RunE: func(_ *cobra.Command, args []string) error {
			for _, warning := range warnings {
				a.Warnf("%s", warning)
			}
			name := patternOf(args)
			many := len(args) == 0 || strings.HasSuffix(name, "/")
			if many && sharing != (flags.Sharing{}) {
				return exit.Usagef("--shared and --slots require the name of one lock")
			}
			return wait(a, name, many, timeout, sharing)
		},
	}
	cmd.Flags().VarP(flags.Timeout{Duration: flags.Duration{Value: &timeout, Warnings: &warnings}}, "timeout", "w", "wait up to `DUR` (default forever)")
	cmd.Flags().Bool("all", false, "wait for every lock of the namespace")
	help.Group(cmd.Flags(), "Waiting", "timeout", "all")
	sharing.AddFlags(cmd.Flags())
	for flag, usage := range map[string]string{
		"shared": "wait until a shared lock is available", "slots": "wait until one of `N` slots is free", "weight": "with --slots, wait until `K` slots are free (default 1)",
	} {
		cmd.Flags().Lookup(flag).Usage = usage
	}
	return cmd
}

// The poll interval doubles from the minimum to the maximum.
const (
	minPollInterval = 20 * time.Millisecond
	maxPollInterval = time.Second
)

// wait waits for a lock, or for all that match a pause's pattern if many is set.
func wait(a *app.App, name string, many bool, timeout time.Duration, sharing flags.Sharing) error {
	a.ReadOnly = true
	return a.Query(app.QueryTimeout, func(query context.Context, locks *redlatch.Locker, store string) error {
		if err := sharing.Check(locks.Features(), store); err != nil {
			return err
		}
		if all := many && name == jobstate.AllJobs; !all {
			if err := a.RejectPattern(query, locks, name); err != nil {
				return err
			}
		}
		untimed, stop := process.SignalContext("waiting")
		defer stop()
		ctx := untimed
		var end <-chan time.Time
		if timeout != flags.Forever {
			end = time.After(timeout)
			var cancel context.CancelFunc
			limit := timeout + maxPollInterval
			if many {
				limit += listingDelay + app.QueryTimeout
			}
			ctx, cancel = context.WithTimeoutCause(ctx, limit, diagnose.NoResponse(limit))
			defer cancel()
		}
		responded, busy := time.Now(), "" // busy describes the last response
		awaited := name                   // the lock of that response
		gaveUp := func() error {
			return &exit.Error{
				Code: exit.Held, Kind: "wait_timeout", Message: lease.Printable(awaited) + " is " + busy,
				Hint: "gave up after " + duration.Format(timeout) + " (redlatch who " + view.Quote(awaited) + ")",
			}
		}
		ended := func() error {
			if busy != "" && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return gaveUp() // the last poll timed out, so use the previous result
			}
			return context.Cause(ctx)
		}
		poll := poller(a, untimed, ctx, locks, name, sharing)
		if many {
			poll = func() (lease.Queue, error) {
				l, err := firstRunning(ctx, locks, name)
				awaited = cmp.Or(l.Name, awaited)
				return l.Queue, err
			}
		}
		for pause := minPollInterval; ; pause = min(2*pause, maxPollInterval) {
			q, err := poll()
			if end, ok := ctx.Deadline(); ok && err != nil && time.Until(end) < minPollInterval {
				<-ctx.Done() // the request has the same deadline and may reach it first
			}
			free := inventory.State(&q) == inventory.Free
			if err == nil && sharing != (flags.Sharing{}) {
				if free, err = q.Fits(sharing.Claim()); err != nil {
					err = &redlatch.Error{Op: "wait", Name: name, Err: err}
				}
			}
			switch {
			case err != nil && ctx.Err() != nil:
				return ended()
			case errors.Is(err, redlatch.ErrUnavailable) && busy != "" && time.Since(responded) < app.QueryTimeout:
				// Keep waiting through a server restart.
			case err != nil:
				return err
			case free:
				if busy == "" && !many {
					suggestPrefix(ctx, a, locks, name)
				}
				if a.JSON {
					a.PrintJSON(a.Stdout, view.NewLock(name, store, &q))
				}
				return nil
			default:
				if busy == "" {
					a.Infof("waiting for %s - %s%s", lease.Printable(awaited), view.BusyText(&q), resignAdvice(awaited, &q))
				}
				responded, busy = time.Now(), view.BusyText(&q)
			}
			select {
			case <-end:
				return gaveUp()
			case <-ctx.Done():
				return ended()
			case <-time.After(pause):
			}
		}
	})
}

// suggestPrefix helps an operator who omitted the slash of a prefix.
func suggestPrefix(ctx context.Context, a *app.App, locks *redlatch.Locker, name string) {
	if a.Quiet || a.JSON {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, app.QueryTimeout)
	defer cancel()
	if _, running, _ := findLocks(ctx, locks, jobstate.Pause{Pattern: name + "/"}); len(running) > 0 {
		a.Infof("%s is free, but %s is held; redlatch wait %s waits for all jobs under that prefix",
			lease.Printable(name), lease.Printable(running[0].Name), view.Quote(name+"/"))
	}
}

// listingDelay is twice the time that a new lock on Redis normally takes to appear in a listing.
const listingDelay = time.Second

// firstRunning returns a held lock that matches a pause's pattern. It returns the zero Lock and no
// error only if two complete listings have none.
func firstRunning(ctx context.Context, locks *redlatch.Locker, pattern string) (inventory.Lock, error) {
	for second := false; ; second = true {
		_, running, err := findLocks(ctx, locks, jobstate.Pause{Pattern: pattern})
		switch {
		case len(running) > 0:
			return running[0], nil
		case err != nil || second:
			return inventory.Lock{}, err
		case !elapsed.Pause(ctx, listingDelay):
			return inventory.Lock{}, ctx.Err()
		}
	}
}

// poller returns a function that reads the lock, or a once job that is running under its name.
// timed is ctx with the deadline of the wait.
func poller(a *app.App, ctx, timed context.Context, locks *redlatch.Locker, name string, sharing flags.Sharing) func() (lease.Queue, error) {
	if sharing != (flags.Sharing{}) {
		return func() (lease.Queue, error) { return locks.Inspect(timed, name) }
	}
	p := inventory.Poller{Source: locks, Name: name}
	p.Deadline, _ = timed.Deadline()
	return func() (lease.Queue, error) {
		s, err := p.Poll(ctx)
		if err == nil {
			a.ReportCaveats(&s)
		}
		return s.Queue, err
	}
}
