package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// onceOptions are the flags of once, beside those of run.
type onceOptions struct {
	runOptions

	per, zone, slot    string
	every, keep        time.Duration
	status, reset, yes bool
	done               int
	keepFailed         bool
	requireSuccess     bool
	attempts           int
}

func (a *app) onceCommand() *cobra.Command {
	o := onceOptions{runOptions: newRunOptions(), keep: 30 * 24 * time.Hour}
	o.verb, o.conflict = "once", 0
	cmd := &cobra.Command{
		Use:   "once",
		Short: "run a command once per hour, day or other period",
		Example: `redlatch once --per day --tz UTC nightly/report -- ./report.sh    the first host runs it
redlatch once -q --chronic -w 2h --per day --tz Europe/Berlin nightly/report -- ./report.sh
             for every host's crontab: on failure, cron sends mail and another host retries
redlatch once --every 30m warm-up -- ./warm-up.sh
redlatch once --slot 2026-11-30 import -- ./import.sh 2026-11-30
redlatch once --per day --tz UTC --status --require-success nightly/report`,
		Long: `Allow at most one successful run (exit code 0) per period, provided that the store keeps
its data. After a failed or interrupted run, the next invocation tries again, unless you
use --keep-failed. If the job has already completed or is running elsewhere, once exits
with 0.

--attempts N limits the runs started in a period across all hosts. Each run is counted
before it starts, so a run that is killed counts too.

--per uses this host's clock and tolerates up to an hour of skew between hosts. Periods
are in UTC by default, but cron uses local time: set --tz to cron's time zone, and use
the same zone on every host. Days follow daylight saving time and weeks start on Monday.
Schedule the job well inside the period: a start after midnight counts for the next day.
--every counts from the start of the last successful run, on the store's clock.
--slot uses a key that you choose, such as the date of the data.

With --per and --slot, each period has its own lock, NAME@PERIOD. It is not blocked by
redlatch run NAME, by redlatch hold NAME or by another period's run.

--status also shows the latest failure, unless redlatch was killed or could not reach the
store. It exits with --done-exit-code if the job is done, with -E if it is running, and
with 0 otherwise. For monitoring, add --require-success.`,
		Annotations: map[string]string{
			usageOf: "redlatch once (--per UNIT [--tz ZONE] | --every DUR | --slot KEY) [flags] NAME [--] COMMAND [ARG...]\n" +
				"redlatch once (--per UNIT [--tz ZONE] | --every DUR | --slot KEY) (--status | --reset --yes) NAME",
			exitCodes: "  0  the job succeeded, was already done or is running elsewhere (--done-exit-code, -E)\n  1  --require-success: the job has not succeeded in this period\n" + withoutFirst(allCodes),
		},
		Args:              nameAndCommand,
		ValidArgsFunction: a.completeNames,
		RunE:              func(cmd *cobra.Command, args []string) error { return a.once(args, &o, cmd.Flags().Changed) },
	}
	f := cmd.Flags()
	o.some(f, func(flag string) bool {
		return !slices.Contains([]string{"hold-at-least", "shared", "slots", "weight"}, flag) // the period says who is kept out, and for how long
	})
	f.Lookup("conflict-exit-code").Usage = "exit with `N` if the job is still running elsewhere (default 0)"
	f.StringVar(&o.per, "per", "", "run once per `UNIT`: hour, day, week or month")
	f.StringVar(&o.zone, "tz", "", "use time zone `ZONE` for --per, such as Europe/Berlin (default UTC)")
	f.Var(durationValue{&o.every, &o.doubts}, "every", "run at most once every `DUR`")
	f.StringVar(&o.slot, "slot", "", "run once for `KEY`")
	f.Var(durationValue{&o.keep, &o.doubts}, "keep", "with --slot, keep the record for `DUR` (default 30d)")
	f.BoolVar(&o.keepFailed, "keep-failed", false, "do not retry a failed run in the same period")
	f.IntVar(&o.attempts, "attempts", 0, fmt.Sprintf("start at most `N` runs per period, from 1 to %d (default unlimited)", once.MaxAttempts))
	f.Var(codeValue{&o.done}, "done-exit-code", "exit with `N` if the job is already done or has no attempts left\n(default 0)")
	f.BoolVar(&o.status, "status", false, "show the job's status in this period without running it")
	f.BoolVar(&o.requireSuccess, "require-success", false, "with --status, exit 0 if the job succeeded in this period and 1 otherwise")
	f.BoolVar(&o.reset, "reset", false, "clear this period's records so that the job can run again")
	f.BoolVar(&o.yes, "yes", false, "confirm --reset")
	group(f, "Period", "per", "tz", "every", "slot", "keep", "keep-failed", "attempts", "done-exit-code", "status", "require-success", "reset", "yes")
	return cmd
}

// withoutFirst is a list of exit codes without that of success.
func withoutFirst(codes string) string {
	_, rest, _ := strings.Cut(codes, "\n")
	return rest
}

func (a *app) once(args []string, o *onceOptions, given func(flag string) bool) error {
	for _, doubt := range o.doubts {
		a.warn("%s", doubt)
	}
	_, args = behindTheName(args)
	if len(args) > 1 && strings.HasPrefix(args[1], "-") && args[1] != "--" {
		return behindName("once", args[0], args[1], " -- COMMAND")
	}
	p, err := o.period(given)
	if err != nil {
		return err
	}
	if o.status || o.reset {
		return a.onceStatus(args, o, p)
	}
	name, argv, err := o.arguments(args)
	if err != nil {
		return err
	}
	full, err := p.lock(name)
	if err != nil {
		return err
	}
	if o.slot != "" {
		_ = labelsValue{&o.labels}.Set(inventory.SlotLabel + "=yes") // well formed
	}
	// With --json, standard error carries the result document.
	if o.per != "" && o.per != "hour" && o.zone == "" && !a.json && !alwaysUTC(p.now) {
		a.warn("--per %s uses UTC but this host does not, so a run scheduled in local time may be skipped; pass --tz ZONE on every host, or --tz UTC to keep UTC", o.per)
	}
	return a.run(full, argv, &o.runOptions, p, given)
}

// alwaysUTC reports whether now's time zone matches UTC throughout the coming year.
func alwaysUTC(now time.Time) bool {
	for month := range 12 {
		if _, offset := now.AddDate(0, month, 0).Zone(); offset != 0 {
			return false
		}
	}
	return true
}

// period is the window of a run, and when it was asked for: a run belongs to the window
// that it was asked for in.
type period struct {
	window     once.Window
	name       string // the lock's, without the window's
	now        time.Time
	done       int // exit code
	keepFailed bool
	attempts   int // 0: no bound
}

// period reads which one is meant.
func (o *onceOptions) period(given func(flag string) bool) (*period, error) {
	p := &period{now: time.Now(), done: o.done, keepFailed: o.keepFailed, attempts: o.attempts}
	kinds := 0
	for _, flag := range []string{"per", "every", "slot"} {
		if given(flag) {
			kinds++
		}
	}
	switch {
	case kinds != 1:
		f := usage("specify exactly one of --per, --every or --slot")
		f.next = "for example: redlatch once --per day --tz UTC nightly/report -- ./report.sh"
		return nil, f
	case o.zone != "" && o.per == "":
		return nil, usage("--tz requires --per")
	case given("keep") && o.slot == "":
		return nil, usage("--keep requires --slot")
	case given("every") && o.every <= 0:
		return nil, usage("--every must be greater than 0")
	case o.every > once.MaxWindow:
		return nil, usage("--every %s exceeds the maximum of %s", duration.Format(o.every), duration.Format(once.MaxWindow))
	case given("keep") && (o.keep <= 0 || o.keep > once.MaxWindow):
		return nil, usage("--keep must be greater than 0 and at most %s", duration.Format(once.MaxWindow))
	case given("slot") && o.slot == "":
		return nil, usage("--slot is empty; specify a key, such as the date of the data")
	case given("attempts") && (o.attempts < 1 || o.attempts > once.MaxAttempts):
		return nil, usage("--attempts %d: must be from 1 to %d", o.attempts, once.MaxAttempts)
	case o.status && o.reset:
		return nil, usage("--status and --reset are mutually exclusive")
	case o.requireSuccess && !o.status:
		return nil, usage("--require-success requires --status")
	case o.yes && !o.reset:
		return nil, usage("--yes requires --reset")
	case o.every > 0:
		p.window = once.Every(o.every)
		return p, nil
	case o.slot != "":
		p.window = once.Slot(o.slot, o.keep)
		return p, nil
	}
	unit, ok := map[string]once.Unit{"hour": once.Hour, "day": once.Day, "week": once.Week, "month": once.Month}[o.per]
	if !ok {
		return nil, usage("--per %q: must be hour, day, week or month; use --every for other periods", o.per)
	}
	zone, err := time.LoadLocation(cmp.Or(o.zone, "UTC"))
	if err != nil {
		f := usage("--tz: unknown time zone %q", o.zone)
		f.next = "use a name such as Europe/Berlin, UTC or Local"
		return nil, f
	}
	p.window = once.Per(unit, zone)
	return p, nil
}

// lock is the name of the lock in this period.
func (p *period) lock(name string) (string, error) {
	if err := checkName(name); err != nil {
		return "", err
	}
	p.name = name
	full := p.window.Lock(name, p.now)
	if err := lease.CheckName(full); err != nil {
		return "", usage("invalid name after adding the period, %s: %v", lease.Printable(full), err)
	}
	return full, nil
}

// shown is the name for people.
func (p *period) shown() string {
	if slot := p.window.Name(p.now); slot != "" {
		return lease.Printable(p.name) + " for " + lease.Printable(slot)
	}
	return lease.Printable(p.name)
}

// before is what is said where it was done before, or tried too often, or nil.
func (p *period) before(err error) *failure {
	if p == nil {
		return nil
	}
	if spent, ok := errors.AsType[*once.SpentError](err); ok {
		return &failure{
			code: p.done, kind: "spent", msg: p.shown() + " has no attempts left: " + attemptsText(spent.Attempts) + "; nothing was run",
			next: "use --reset to allow another run",
		}
	}
	sealed, ok := errors.AsType[*redlatch.SealedError](err)
	if !ok {
		return nil
	}
	done := once.Recorded(sealed.Seal)
	if done == nil {
		return nil // an operator has closed it
	}
	f := &failure{code: p.done, kind: "done", msg: p.shown() + " was already " + doneText(*done, sealed.Seal.For) + "; nothing was run"}
	if done.Failed {
		f.next = "use --reset to allow another run"
	}
	return f
}

// doneText describes a recorded run whose record expires after left.
func doneText(d once.Done, left time.Duration) string {
	run := fmt.Sprintf("by %s at %s (took %s)", lease.Printable(d.By), d.At.UTC().Format("2006-01-02 15:04:05 UTC"), duration.Format(d.Took))
	text := "completed " + run
	if d.Failed {
		text = "marked as failed (" + lease.Printable(d.Value) + ") " + run
	}
	return text + "; the record expires in " + duration.Format(left)
}

// begin counts the run that is about to begin, or says why it may not.
func (p *period) begin(locks *redlatch.Locker, held *redlatch.Held) error {
	if p == nil || p.attempts == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(held.Context(), queryTimeout)
	defer cancel()
	return once.Begin(ctx, locks, held, p.window, p.attempts, p.now)
}

func attemptsText(all []once.Attempt) string {
	var who []string
	for _, a := range all {
		who = append(who, attemptText(a))
	}
	return count(len(all), "run") + " started, " + strings.Join(who, ", ")
}

func attemptText(a once.Attempt) string {
	return "by " + lease.Printable(a.By) + " at " + a.At.UTC().Format("2006-01-02 15:04:05 UTC")
}

// record is what is kept of a run that ended with that code, or nil: it may be tried again.
func (p *period) record(held *redlatch.Held, began time.Time, code int, cutOff bool) *once.Done {
	if p == nil || held == nil || (code != 0 || cutOff) && !p.keepFailed {
		return nil
	}
	var failed error
	if code != 0 || cutOff {
		failed = fmt.Errorf("exit code %d", code)
	}
	d := once.Record(held, began, "", failed)
	return &d
}
