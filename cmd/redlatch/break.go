package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

// breakOptions are the flags of break.
type breakOptions struct {
	fence    uint64
	reason   string
	yes      bool
	dryRun   bool
	now      bool
	take     bool
	takeFor  time.Duration
	owner    string
	auditLog string
	doubts   []string
}

func (a *app) breakCommand() *cobra.Command {
	o := breakOptions{takeFor: 30 * time.Minute}
	cmd := &cobra.Command{
		Use:   "break NAME",
		Short: "force the release of a lock",
		Example: `redlatch break deploy                       show the holder and ask for confirmation
redlatch break deploy --fence 1764551336123456 --reason "dead NFS mount"
redlatch break deploy --take --for 1h       also block new holders during repairs
redlatch break deploy --dry-run`,
		Long: `Revoke the lock from the holder that is shown, or that --fence identifies. If the lock
has changed hands, nothing happens. If NAME is free but a once job is running as
NAME@PERIOD, that job's lock is broken.

The holder is notified immediately if the store supports notifications, and otherwise at
its next renewal. The lock stays blocked until the holder stops or its lease expires.
--now skips that wait and reports how long two holders may overlap; it also unblocks a
lock after an earlier break. --take blocks all new holders, including current waiters,
until --for elapses or you run redlatch hold --end.

Without a terminal, break requires --reason and either --fence or --yes. Each break is
recorded in the system log, if there is one, and as a line of JSON in --audit-log.`,
		Annotations: map[string]string{exitCodes: `  0  the lock was broken, or was already free
 64  invalid flag, name or store URL, or not confirmed
 69  the store is unavailable; the outcome is unknown
 70  internal error
 75  nothing was changed: the lock has a new holder, is blocked, or (with --take) is free
 77  the store denied access
 78  the configuration is invalid`},
		Args:              lookedAt,
		ValidArgsFunction: a.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("for") && !o.take {
				return usage("--for requires --take")
			}
			return a.breakLock(args[0], &o)
		},
	}
	f := cmd.Flags()
	f.Uint64Var(&o.fence, "fence", 0, "break the lock only if its holder has fence `N`")
	f.StringVar(&o.reason, "reason", "", "give `TEXT` as the reason to the holder and the audit log")
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	f.BoolVar(&o.dryRun, "dry-run", false, "show what would be broken")
	f.BoolVar(&o.now, "now", false, "free the lock immediately, even if the holder is still running")
	f.BoolVar(&o.take, "take", false, "block new holders for the duration set by --for")
	f.Var(durationValue{&o.takeFor, &o.doubts}, "for", "with --take, block for `DUR` (default 30m)")
	f.StringVar(&o.owner, "owner", "", "identify yourself as `WHO` (default user@host)")
	group(f, "Lease", "fence", "reason", "yes", "dry-run", "now", "take", "for", "owner")
	f.StringVar(&o.auditLog, "audit-log", "", "append a line of JSON to `FILE`")
	group(f, "Output", "audit-log")
	return cmd
}

// maxReason keeps the reason within what every store keeps of a seal.
const maxReason = 1000

func (o *breakOptions) check(asks bool) error {
	example := `for example: --fence N --reason "job is stuck" (redlatch who shows the fence)`
	switch {
	case o.now && o.take:
		return usage("--now and --take are mutually exclusive")
	case o.take && o.takeFor == 0:
		return usage("--for must be greater than 0")
	case len(o.reason) > maxReason:
		return usage("--reason is %d bytes long; the limit is %d", len(o.reason), maxReason)
	case asks || o.dryRun:
		return nil
	case !o.yes && o.fence == 0:
		f := usage("--fence or --yes is required in non-interactive mode")
		f.next = example
		return f
	case o.reason == "":
		f := usage("--reason is required in non-interactive mode")
		f.next = example
		return f
	}
	return nil
}

func (a *app) breakLock(name string, o *breakOptions) error {
	asks := isTerminal(os.Stdin) && isTerminal(os.Stderr) && !a.json && !a.quiet
	if err := o.check(asks); err != nil {
		return err
	}
	for _, doubt := range o.doubts {
		a.warn("%s", doubt)
	}
	log, err := openAudit(o.auditLog) // before anything is done that it must have
	if err != nil {
		return err
	}
	defer log.close()
	return a.withLocker(redlatch.Config{Owner: redlatch.Owner{Name: o.owner}}, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		target, err := a.lockToBreak(ctx, locks, name, o.fence)
		if err != nil {
			return err
		}
		name, q := target.Name, &target.Queue
		e, err := a.holderToBreak(locks, name, q, o)
		if err != nil || e == nil {
			return err
		}
		if asks || o.dryRun && !a.json && !a.quiet {
			a.showBreak(name, *e, q, o)
		}
		if asks && !o.dryRun {
			if err := a.confirm(name, o); err != nil {
				return err
			}
		}
		record := auditOf(name, store, *e, q, locks.Owner(), o)
		if o.dryRun {
			record.Outcome = "dry_run"
			a.sayBroken(record, o)
			return nil
		}
		broken, err := locks.Break(ctx, name, o.how(*e, locks.Owner().Name))
		if err != nil {
			return notBroken(name, err)
		}
		if !inventory.IsReservation(e.Owner) {
			record.MayWorkMS = broken.Left.Milliseconds()
		} else if o.take {
			// No process will acknowledge the break, so do it here. If this fails, the name stays
			// blocked until the reservation would have expired.
			_ = locks.Release(ctx, name, e.Token().String())
		}
		logged := log.write(record)
		a.sayBroken(record, o)
		if logged != nil {
			return &failure{code: codeInternal, kind: "internal", msg: "the lock is broken, but the audit log could not be written: " + logged.Error()}
		}
		return nil
	})
}

func (o *breakOptions) how(e lease.Entry, by string) redlatch.BreakOptions {
	how := redlatch.BreakOptions{Fence: e.Ticket, By: by, Reason: o.reason}
	switch {
	case o.take:
		how.Take = o.takeFor
	case o.now, inventory.IsReservation(e.Owner):
		how.Now = true // no process works under a person's reservation
	}
	return how
}

// showBreak says what it is that is about to be broken, and what follows from it.
func (a *app) showBreak(name string, e lease.Entry, q *lease.Queue, o *breakOptions) {
	if len(q.Holders()) == 0 {
		a.warn("%s is %s; it will be unblocked immediately", lease.Printable(name), sealedText(q.Seal()))
		return
	}
	alive := ""
	if at := inventory.RenewedAt(e, q.Now); !at.IsZero() && !inventory.IsExpiring(e, q.Now) && !inventory.IsReservation(e.Owner) {
		alive = " - THE HOLDER LOOKS ALIVE"
	}
	a.warn("%s is held by %s%s", lease.Printable(name), heldBy([]lease.Entry{e}, q.Now), alive)
	left := "when it is notified"
	if !e.Expires.IsZero() {
		left = "within " + duration.Format(e.Expires.Sub(q.Now))
	}
	if !inventory.IsReservation(e.Owner) {
		a.warn("breaking the lock does not kill the holder: if it uses redlatch, it stops itself %s; the protected resource must reject writes with fence %d", left, e.Ticket)
	}
	waiters := q.Waiters()
	switch {
	case o.take:
		a.warn("the lock will be blocked for %s (%s queued)", duration.Format(o.takeFor), count(len(waiters), "waiter"))
	case len(waiters) == 0:
	case inventory.IsReservation(e.Owner):
		a.warn("%s; %s acquires the lock immediately", count(len(waiters), "waiter"), lease.Printable(waiters[0].Owner.Name))
	case o.now:
		a.warn("%s; %s acquires the lock immediately, while the holder may still be running", count(len(waiters), "waiter"), lease.Printable(waiters[0].Owner.Name))
	default:
		a.warn("%s; %s acquires the lock when the holder stops; use --take to block it instead", count(len(waiters), "waiter"), lease.Printable(waiters[0].Owner.Name))
	}
}

// confirm has the name typed: a habit of pressing y breaks the wrong lock some day.
func (a *app) confirm(name string, o *breakOptions) error {
	in := bufio.NewReader(os.Stdin)
	ask := func(question string) string {
		fmt.Fprint(a.err, question+": ")
		line, err := in.ReadString('\n')
		if err != nil {
			fmt.Fprintln(a.err) // nobody has typed the end of the line
		}
		return line
	}
	if !o.yes {
		if line := ask("Type the lock name to break it"); strings.TrimRight(line, "\r\n") != name {
			f := usage("the name does not match; nothing was changed")
			f.kind = "not_confirmed"
			return f
		}
	}
	if o.reason == "" {
		o.reason = strings.TrimSpace(ask("Reason (for the holder and the audit log)"))
		if o.reason == "" || len(o.reason) > maxReason {
			f := usage("a reason of 1 to %d bytes is required; nothing was changed", maxReason)
			f.next = "specify it with --reason"
			f.kind = "not_confirmed"
			return f
		}
	}
	return nil
}

// notBroken says that the hold which was meant is not there any more.
func notBroken(name string, err error) error {
	var held *redlatch.HeldError
	switch {
	case errors.As(err, &held):
		return &failure{
			code: codeHeld, kind: "held", msg: fmt.Sprintf("%s is now held by %s", lease.Printable(name), whoText(held.Holder.Owner, held.Holder.Foreign)),
			next: "nothing was changed",
		}
	case errors.Is(err, redlatch.ErrNotHeld):
		return &failure{code: codeHeld, kind: "held", msg: "the lock " + lease.Printable(name) + " was released or expired in the meantime", next: "nothing was changed"}
	}
	return err
}

func (a *app) sayBroken(r auditJSON, o *breakOptions) {
	if a.json {
		a.document(a.out, r)
		return
	}
	left := time.Duration(r.MayWorkMS) * time.Millisecond
	name := lease.Printable(r.Name)
	switch {
	case r.Outcome == "dry_run" && r.Fence == nil:
		a.info("%s would be unblocked; nothing was changed (--dry-run)", name)
		return
	case r.Outcome == "dry_run":
		a.info("%s, fence %d, would be broken; nothing was changed (--dry-run)", name, *r.Fence)
		return
	case r.Fence == nil:
		a.info("unblocked: %s, audit %s", name, r.ID)
	default:
		a.info("broken: %s, fence %d, audit %s", name, *r.Fence, r.ID)
	}
	if r.Mode == modeNow && left == 0 {
		return // no holder can still be running
	}
	if r.Mode == modeNow {
		a.warn("possible overlap: the previous holder may keep running for %s alongside the next holder of %s", duration.Format(left), name)
		return
	}
	if r.Mode == modeTake {
		a.info("%s is blocked for %s; to unblock it sooner, run redlatch hold --end %s after the holder stops", name, duration.Format(o.takeFor), quoted(r.Name))
	}
	if left > 0 {
		a.info("the holder has up to %s to stop; %s stays blocked until then", duration.Format(left), name)
	}
}

// ousting is how a lock is taken from that holder. One that does not use redlatch cannot be told.
func ousting(name string, holder lease.Entry) string {
	if holder.ID == "" {
		return "stop that program and delete its key manually: redlatch keys " + quoted(name)
	}
	return "redlatch break " + quoted(name) + " forces its release"
}
