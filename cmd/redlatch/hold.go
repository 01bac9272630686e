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
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

func (a *app) holdCommand() *cobra.Command {
	o := acquireOptions{conflict: codeHeld, command: inventory.ReservationCommand}
	var end, extend bool
	cmd := &cobra.Command{
		Use:   "hold NAME --for DUR",
		Short: "reserve a lock for manual work",
		Example: `redlatch hold deploy --for 2h --note "db migration"
redlatch hold deploy --extend --for 1h                   keep it for another hour
redlatch hold --end deploy`,
		Long: `Block the lock for everyone, including your own jobs, until --for elapses or you end the
reservation. Other users see it as reserved, with your note. No process keeps it alive,
and it may be lost if the store restarts.

NAME is one lock, not a prefix or a pattern. Jobs run by once --per or once --slot lock
NAME@PERIOD, so reserve that name to block them, for example report@2026-11-30.

--extend and --end apply only to your own reservation. Use redlatch break to end another
user's.`,
		Annotations:       map[string]string{exitCodes: acquireCodes, usageOf: "redlatch hold NAME --for DUR [flags]\nredlatch hold --end NAME"},
		Args:              oneName,
		ValidArgsFunction: a.completeNames,
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case end:
				return a.endHold(args[0], &o)
			case o.ttl == 0:
				f := usage("--for is missing: specify how long to reserve %s", quoted(args[0]))
				f.next = "redlatch hold " + quoted(args[0]) + " --for 2h"
				return f
			}
			return a.hold(args[0], &o, extend)
		},
	}
	f := cmd.Flags()
	o.flags(f)
	f.Var(o.length(&o.ttl), "for", "reserve the lock for `DUR`")
	f.BoolVar(&extend, "extend", false, "extend your reservation to at least --for from now")
	f.BoolVar(&end, "end", false, "end the reservation")
	group(f, "Lease", "for", "extend", "end")
	return cmd
}

func (a *app) hold(name string, o *acquireOptions, extend bool) error {
	if err := o.check(); err != nil {
		return err
	}
	obtain, length := a.obtain, duration.Format(o.ttl)
	if extend {
		obtain, length = a.extendHold, length+" or longer"
	}
	return a.detached(redlatch.Config{Owner: o.holder()}, func(locks *redlatch.Locker, store *opened) error {
		if err := checkReservationLength(store, o.ttl); err != nil {
			return err
		}
		began := time.Now()
		held, err := obtain(locks, store, name, o)
		if err != nil {
			return o.conflicted(err)
		}
		defer a.warnOnceNotBlocked(locks, name)
		if strings.Contains(name, "*") {
			defer a.warn("%s is one lock name, not a pattern: this reservation does NOT block matching jobs; reserve each lock separately", quoted(name))
		}
		if a.json {
			doc := holdOf(held, o.ttl, store.name)
			doc.ExpiresAt = reservedUntil(locks, held)
			doc.WaitMS = time.Since(began).Milliseconds()
			a.document(a.out, doc)
			return nil
		}
		a.info("%s is reserved by %s for %s; redlatch hold --end %s ends it", lease.Printable(name), lease.Printable(ownerOf(held.Token())),
			length, quoted(name))
		return nil
	})
}

// warnOnceNotBlocked points out that once jobs lock NAME@PERIOD and ignore a reservation of NAME.
func (a *app) warnOnceNotBlocked(locks *redlatch.Locker, name string) {
	periods, err := inventory.Periods(context.Background(), locks, name)
	a.reportSearchError(name, err)
	if slices.ContainsFunc(periods, inventory.Lock.IsOnceRecord) || len(inventory.Running(name, periods)) > 0 {
		a.warn("this reservation does NOT block the once job %s, which uses a separate lock for each period", lease.Printable(name))
		a.warn("to block one period, reserve %s", quoted(name+"@PERIOD"))
	} else if !strings.Contains(name, "@") {
		a.info("note: once --per and once --slot jobs lock NAME@PERIOD and are not blocked")
	}
}

// reservedUntil is when others can have the lock. Until is earlier: it is when work must have
// ended, by the slowest clock.
func reservedUntil(locks *redlatch.Locker, held *redlatch.Held) stamp {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	if q, err := locks.Inspect(ctx, held.Name()); err == nil {
		for _, e := range q.Holders() {
			if e.Ticket == held.Fence() && !e.Expires.IsZero() {
				return stamp{time.Now().Add(e.Expires.Sub(q.Now))}
			}
		}
	}
	return stamp{held.Until()}
}

// checkReservationLength reports Redlock's TTL limit in terms of the flag and the URL parameter.
func checkReservationLength(store *opened, length time.Duration) error {
	u, err := storeurl.Parse(store.raw)
	if limit := cmp.Or(u.LongestTTL, quorum.DefaultLongestTTL); err == nil && u.Kind == storeurl.Redlock && length > limit {
		f := usage("--for %s exceeds longest_ttl (%s)", duration.Format(length), duration.Format(limit))
		f.next = "use a shorter reservation, or raise longest_ttl in the store URL of every client"
		return f
	}
	return nil
}

// extendHold renews a reservation. As with its end, who he is must do for a token.
func (a *app) extendHold(locks *redlatch.Locker, _ *opened, name string, o *acquireOptions) (*redlatch.Held, error) {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	q, err := locks.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	holders := q.Holders()
	if len(holders) == 0 {
		return nil, &failure{
			code: codeHeld, kind: "held", msg: lease.Printable(name) + " is no longer reserved and may have been acquired in the meantime",
			next: "redlatch hold " + quoted(name) + " --for " + duration.Format(o.ttl),
		}
	}
	if err := reservedBy(locks.Owner().Name, name, holders, q.Now); err != nil {
		return nil, err
	}
	return locks.Resume(ctx, name, holders[0].Token().String(), redlatch.Options{TTL: o.ttl, NoRenew: true})
}

// reservedBy refuses a lock that is no reservation of that owner.
func reservedBy(me, name string, holders []lease.Entry, now time.Time) error {
	if inventory.IsReservation(holders[0].Owner) && holders[0].Owner.Name == me {
		return nil
	}
	return &failure{
		code: codeHeld, kind: "held",
		msg:  fmt.Sprintf("%s is not reserved by %s: it is held by %s", lease.Printable(name), lease.Printable(me), heldBy(holders, now)),
		next: ousting(name, holders[0]),
	}
}

// endHold ends a reservation. The one who made it has no token: who he is must do, which
// keeps colleagues from a mistake and nobody from more.
func (a *app) endHold(name string, o *acquireOptions) error {
	if o.ttl != 0 {
		return usage("--end and --for are mutually exclusive")
	}
	return a.askAs(redlatch.Config{Owner: redlatch.Owner{Name: o.owner}}, queryTimeout, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		q, err := locks.Inspect(ctx, name)
		if err != nil {
			return err
		}
		me := locks.Owner().Name
		holders := q.Holders()
		switch {
		case len(holders) == 0 && redlatch.Taken(q.Seal()):
			err = locks.Reopen(ctx, name, me)
		case len(holders) == 0:
			err = redlatch.ErrNotHeld
		default: // nobody works under it who could overlap
			if err := reservedBy(me, name, holders, q.Now); err != nil {
				return err
			}
			_, err = locks.Break(ctx, name, redlatch.BreakOptions{Fence: holders[0].Ticket, Now: true})
		}
		doc := releaseJSON{"redlatch.release/v1", name, "released", store}
		var sealed *redlatch.SealedError
		switch {
		case errors.Is(err, redlatch.ErrNotHeld):
			a.info("%s is not reserved", lease.Printable(name))
			doc.Outcome = "not_held"
		case errors.As(err, &sealed) && sealed.Seal.By == me:
			return &failure{
				code: codeHeld, kind: "held",
				msg:  fmt.Sprintf("the previous holder of %s may still be running for %s", lease.Printable(name), duration.Format(sealed.Seal.For)),
				next: "if it has stopped: redlatch break --now " + quoted(name),
			}
		case errors.As(err, &sealed):
			return &failure{
				code: codeHeld, kind: "held",
				msg: fmt.Sprintf("%s is not reserved by %s: it is %s", lease.Printable(name), lease.Printable(me), sealedText(sealed.Seal)),
			}
		case err != nil:
			return err
		default:
			a.info("%s is no longer reserved", lease.Printable(name))
		}
		if a.json {
			a.document(a.out, doc)
		}
		return nil
	})
}
