package admincmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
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
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// pauseJSON is the redlatch.pause/v1 document.
type pauseJSON struct {
	Schema  string      `json:"schema"`
	Pattern string      `json:"pattern"`
	Until   *view.Time  `json:"until"`
	Jobs    []string    `json:"jobs"`    // the known jobs that match
	Running []view.Lock `json:"running"` // their locks that are still held
	Partial bool        `json:"partial"` // Jobs and Running may be incomplete
	Store   string      `json:"store"`
}

type pauseOptions struct {
	length        time.Duration
	reason, owner string
	warnings      []string
}

// Pause returns the pause command.
func Pause(a *app.App) *cobra.Command {
	var o pauseOptions
	cmd := &cobra.Command{
		Use:   "pause NAME|PREFIX/ --for DUR",
		Short: "keep jobs from starting on all hosts",
		Example: `redlatch pause nightly/ --for 2h --reason "database upgrade"
redlatch pause /var/lock/job --for 30m        a job of redlatch flock
redlatch ls                                   list the pauses
redlatch resume nightly/                      end a pause early`,
		Long: `Until the pause expires, run, flock and once skip the matching jobs and exit as if the
lock were held, even with -w. elect waits before it starts a new term. Running commands
continue, and are listed. For a once job, omit @PERIOD. Repeat the command to change a
pause's duration or reason.

A pause applies to one namespace, which has room for about 35. It is ignored by:
  - acquire and hold, and Go and Python code that has not opted in;
  - older releases of redlatch;
  - users who may not read the names under ~redlatch/;
  - commands that can reach their lock but not those names, as when one shard is down;
  - --on-unavailable=run and --on-unavailable=local during an outage.`,
		Annotations:       map[string]string{help.ExitCodesKey: help.QueryCodes},
		Args:              flags.NameOrPrefix,
		ValidArgsFunction: a.CompleteJobs,
		RunE:              func(_ *cobra.Command, args []string) error { return pause(a, args[0], &o) },
	}
	f := cmd.Flags()
	f.Var(flags.Duration{Value: &o.length, Warnings: &o.warnings}, "for", "pause for `DUR`, at most 365d")
	f.StringVar(&o.reason, "reason", "", "give `TEXT` as the reason to skipped jobs and the audit trail")
	f.StringVar(&o.owner, "owner", "", "identify yourself as `WHO` (default user@host)")
	help.Group(f, "Pause", "for", "reason", "owner")
	a.AddAuditLogFlag(f)
	return cmd
}

func pause(a *app.App, pattern string, o *pauseOptions) error {
	if o.length == 0 {
		f := exit.Usagef("--for is missing or 0: specify how long to pause %s", view.Quote(pattern))
		f.Hint = "redlatch pause " + view.Quote(pattern) + " --for 2h --reason TEXT"
		return f
	}
	for _, warning := range o.warnings {
		a.Warnf("%s", warning)
	}
	return a.WithLocker(redlatch.Config{Owner: redlatch.Owner{Name: o.owner}}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		record, err := a.Operator(locks, store).Pause(ctx, pattern, o.length, o.reason)
		if err != nil {
			return err
		}
		a.Infof("%s is paused for %s, until %s; %s", lease.Printable(pattern), duration.Format(o.length), view.TimeText(record.Until.Time), view.ResumeHint(pattern))
		// A job that starts after this search sees the pause.
		jobs, running, err := findJobs(ctx, locks, pattern)
		if !a.JSON {
			reportJobs(a, jobs, running, err)
			return nil
		}
		doc := pauseJSON{"redlatch.pause/v1", pattern, record.Until, append([]string{}, jobs...), []view.Lock{}, err != nil, store}
		for _, l := range running {
			doc.Running = append(doc.Running, view.NewLock(l.Name, store, &l.Queue))
		}
		a.PrintJSON(a.Stdout, doc)
		return nil
	})
}

// findJobs returns the jobs that match pattern and have a history or a lock in use, and the locks
// that they hold. After an error, both may be incomplete.
func findJobs(ctx context.Context, locks *redlatch.Locker, pattern string) (jobs []string, running []inventory.Lock, err error) {
	rule := jobstate.Pause{Pattern: pattern}
	jobs, jobsErr := jobstate.Of(locks).Jobs(ctx, pattern)
	jobs = slices.DeleteFunc(jobs, func(job string) bool { return !rule.Matches(job) })
	found, listErr := inventory.List(ctx, locks, inventory.Options{Filter: inventory.Filter{Prefix: pattern}})
	for _, l := range found.Locks {
		if !rule.Matches(jobName(l)) {
			continue
		}
		jobs = append(jobs, jobName(l))
		if len(l.Queue.Holders()) > 0 && !l.IsOnceRecord() && inventory.State(&l.Queue) != inventory.Reserved {
			running = append(running, l)
		}
	}
	slices.Sort(jobs)
	return slices.Compact(jobs), running, cmp.Or(jobsErr, listErr, errors.Join(slices.DeleteFunc(found.Unread, inventory.IsMinority)...))
}

// jobName returns the name that pauses are matched against: the lock's name without any @PERIOD.
func jobName(l inventory.Lock) string {
	i := strings.LastIndex(l.Name, "@")
	if i > 0 && (l.IsOnceRecord() || len(inventory.Running(l.Name[:i], []inventory.Lock{l})) > 0) {
		return l.Name[:i]
	}
	return l.Name
}

// reportJobs prints the result of findJobs.
func reportJobs(a *app.App, jobs []string, running []inventory.Lock, err error) {
	const shown = 20
	if len(jobs) > 0 {
		text := strings.Join(jobs[:min(len(jobs), shown)], ", ")
		if len(jobs) > shown {
			text += ", ..."
		}
		a.Infof("it matches %s: %s", view.Count(len(jobs), "known job"), lease.Printable(text))
	}
	for _, l := range running {
		a.Infof("still running: %s, %s", lease.Printable(l.Name), view.BusyText(&l.Queue))
	}
	if err != nil {
		a.Warnf("cannot list all matching jobs: %s", diagnose.Explain(err).Message)
	} else if len(jobs) == 0 {
		a.Infof("warning: no known job matches; check the name and --namespace, and end a prefix with / (idle jobs without history are unknown)")
	}
}
