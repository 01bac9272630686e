package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// codeLate is the exit code of --late when a job is overdue.
const codeLate = 1

// historyOptions holds the flags and the argument of history.
type historyOptions struct {
	name         string // empty, a job name, or a prefix that ends in "/"
	late, forget bool
	limit        int
}

func (o *historyOptions) oneJob() bool { return o.name != "" && !strings.HasSuffix(o.name, "/") }

// historyJSON is the redlatch.history/v1 document.
type historyJSON struct {
	Schema    string     `json:"schema"`
	Jobs      []view.Job `json:"jobs"`
	Partial   bool       `json:"partial"` // some histories could not be read
	Forgotten *bool      `json:"forgotten,omitempty"`
	Store     string     `json:"store"`
}

func newHistoryJSON(store string) historyJSON {
	return historyJSON{Schema: "redlatch.history/v1", Jobs: []view.Job{}, Store: store}
}

// History returns the history command.
func History(a *app.App) *cobra.Command {
	var o historyOptions
	cmd := &cobra.Command{
		Use:   "history [NAME|PREFIX/]",
		Short: "show the recent runs of jobs on all hosts",
		Example: `redlatch history                          the latest run of every job
redlatch history nightly/report           the runs of one job, newest first
redlatch history --late -q                for monitoring: exit 1 if a job is overdue
redlatch history --forget nightly/old     retire a job`,
		Long: `Runs are recorded by once --per, and by run, once and flock with --history or --expect.
The store keeps about 50 runs per job, and its last success and failure, for at least 90
days after the last run. Skipped runs and runs without the lock are not recorded.

The outcome is ok, failed, lost, max_runtime, running or abandoned. A run appears as
running after one second. It is abandoned if its lock is gone and it reported no result,
for example because its host crashed.

A job is late if it has not succeeded within its --expect interval and is not paused. A
job that never ran is unknown: only --late with its NAME reports it.`,
		Annotations: map[string]string{
			help.ExitCodesKey: "  0  success\n  1  --late: a job is late, or NAME has no history\n" + withoutFirst(help.QueryCodes),
		},
		Args:              flags.Optional(flags.NameOrPrefix),
		ValidArgsFunction: a.CompleteJobs,
		RunE: func(_ *cobra.Command, args []string) error {
			o.name = strings.Join(args, "")
			return history(a, &o)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&o.late, "late", false, "show only late jobs, and exit with 1 if there are any")
	f.BoolVar(&o.forget, "forget", false, "delete the history and the expected interval of NAME")
	f.IntVar(&o.limit, "limit", 20, "show the last `N` runs of a job (default 20)")
	help.Group(f, "History", "late", "forget", "limit")
	return cmd
}

func history(a *app.App, o *historyOptions) error {
	switch {
	case o.limit < 1:
		return exit.Usagef("--limit %d is not positive", o.limit)
	case o.forget && o.late:
		return exit.Usagef("--forget and --late are mutually exclusive")
	case o.forget && !o.oneJob():
		return exit.Usagef("--forget requires the name of one job")
	}
	a.ReadOnly = true
	return a.WithLocker(redlatch.Config{}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		if o.forget {
			return forgetHistory(ctx, a, jobstate.Of(locks), store, o.name)
		}
		return showHistory(ctx, a, jobstate.Of(locks), store, o)
	})
}

// showHistory prints the histories that can be read. It fails if others cannot, because one of them
// may be late.
func showHistory(ctx context.Context, a *app.App, records *jobstate.Store, store string, o *historyOptions) error {
	histories, err := readHistories(ctx, records, o)
	if err != nil && len(histories) == 0 {
		return err
	}
	pauses := a.ReadPauses(ctx, records)
	doc := newHistoryJSON(store)
	doc.Partial = err != nil
	for _, h := range histories {
		if job := view.NewJob(h, pauses.Match(h.Job), o.limit); job.Late || !o.late {
			doc.Jobs = append(doc.Jobs, job)
		}
	}
	missing := o.late && o.oneJob() && len(histories) == 0
	if o.late && len(doc.Jobs) > 0 || missing {
		a.ExitCode = codeLate
	}
	switch {
	case a.JSON:
		a.PrintJSON(a.Stdout, doc)
	case missing:
		a.Warnf("%s has no recorded runs on %s", lease.Printable(o.name), store)
	case len(doc.Jobs) == 0:
		a.Infof("%s", o.emptyText(histories, store))
	case o.oneJob():
		fmt.Fprint(a.Stdout, view.JobPage(doc.Jobs[0], pauses.Match(o.name)))
	default:
		fmt.Fprint(a.Stdout, view.JobTable(doc.Jobs))
	}
	return err
}

func readHistories(ctx context.Context, records *jobstate.Store, o *historyOptions) ([]*jobstate.History, error) {
	if !o.oneJob() {
		return records.Histories(ctx, o.name)
	}
	h, err := records.History(ctx, o.name)
	if h == nil {
		return nil, err
	}
	return []*jobstate.History{h}, err
}

// emptyText explains why no job is shown.
func (o *historyOptions) emptyText(histories []*jobstate.History, store string) string {
	if len(histories) == 0 {
		return "no recorded runs of " + cmp.Or(lease.Printable(o.name), "any job") + " on " + store + "; run jobs with --history or --expect to record them"
	}
	expected := 0
	for _, h := range histories {
		if h.Expect > 0 {
			expected++
		}
	}
	return fmt.Sprintf("no job is late; --expect is set for %d of %s", expected, view.Count(len(histories), "job"))
}

func forgetHistory(ctx context.Context, a *app.App, records *jobstate.Store, store, name string) error {
	existed, err := records.Forget(ctx, name)
	switch {
	case err != nil:
		return err
	case a.JSON:
		doc := newHistoryJSON(store)
		doc.Forgotten = &existed
		a.PrintJSON(a.Stdout, doc)
	case existed:
		a.Infof("deleted the history of %s", lease.Printable(name))
	default:
		a.Infof("%s has no history", lease.Printable(name))
	}
	return nil
}
