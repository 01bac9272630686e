package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) waitCommand() *cobra.Command {
	timeout, doubts := forever, []string(nil)
	var with sharing
	cmd := &cobra.Command{
		Use:   "wait NAME",
		Short: "wait until a lock is free, without acquiring it",
		Example: `redlatch wait deploy && echo free
redlatch wait --timeout 10m deploy || echo "still busy"`,
		Long: `Poll the lock, backing off to once per second, until it is free and no once job is
running as NAME@PERIOD. With --shared or --slots, wait until redlatch run could acquire
the lock with the same flags.

Another process may acquire the lock immediately afterward. To act only while it is free,
use redlatch run -w.`,
		Annotations: map[string]string{exitCodes: `  0  the lock is free
 64  invalid flag, name or store URL
 69  the store is unavailable
 70  internal error
 75  the wait timed out
 77  the store denied access
 78  the configuration is invalid
128+n  interrupted by signal n`},
		Args:              lookedAt,
		ValidArgsFunction: a.completeNames,
		RunE: func(_ *cobra.Command, args []string) error {
			for _, doubt := range doubts {
				a.warn("%s", doubt)
			}
			return a.wait(args[0], timeout, with)
		},
	}
	cmd.Flags().VarP(waitValue{durationValue{&timeout, &doubts}}, "timeout", "w", "wait up to `DUR` (default forever)")
	group(cmd.Flags(), "Waiting", "timeout")
	with.flags(cmd.Flags())
	for flag, usage := range map[string]string{
		"shared": "wait until a shared lock is available", "slots": "wait until one of `N` slots is free", "weight": "with --slots, wait until `K` slots are free (default 1)",
	} {
		cmd.Flags().Lookup(flag).Usage = usage
	}
	return cmd
}

// Looks at the lock come closer together than a second only at the beginning.
const (
	firstLook = 20 * time.Millisecond
	lastLook  = time.Second
)

func (a *app) wait(name string, timeout time.Duration, with sharing) error {
	a.readOnly = true
	return a.ask(queryTimeout, func(_ context.Context, locks *redlatch.Locker, store string) error {
		if err := with.check(locks.Features(), store); err != nil {
			return err
		}
		untimed, stop := untilSignal("waiting")
		defer stop()
		ctx := untimed
		var end <-chan time.Time
		if timeout != forever {
			end = time.After(timeout)
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, timeout+lastLook, noResponse(timeout+lastLook))
			defer cancel()
		}
		answered, busy := time.Now(), "" // why it was not free at the last answer
		gaveUp := func() error {
			return &failure{
				code: codeHeld, kind: "wait_timeout", msg: lease.Printable(name) + " is " + busy,
				next: "gave up after " + duration.Format(timeout) + " (redlatch who " + quoted(name) + ")",
			}
		}
		ended := func() error {
			if busy != "" && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return gaveUp() // the store was silent at the very end, or this process stood still
			}
			return context.Cause(ctx)
		}
		poll := a.poller(untimed, ctx, locks, name, with)
		for pause := firstLook; ; pause = min(2*pause, lastLook) {
			q, err := poll()
			if end, ok := ctx.Deadline(); ok && err != nil && time.Until(end) < firstLook {
				<-ctx.Done() // the connection has the same limit, and may find it first
			}
			free := inventory.State(&q) == inventory.Free
			if err == nil && with != (sharing{}) {
				if free, err = q.Fits(with.claim()); err != nil {
					err = &redlatch.Error{Op: "wait", Name: name, Err: err}
				}
			}
			switch {
			case err != nil && ctx.Err() != nil:
				return ended()
			case errors.Is(err, redlatch.ErrUnavailable) && busy != "" && time.Since(answered) < queryTimeout:
				// A server that restarts is no reason to give a long wait up.
			case err != nil:
				return err
			case free:
				if a.json {
					a.document(a.out, lockOf(name, store, &q))
				}
				return nil
			default:
				if busy == "" {
					a.info("waiting for %s - %s", lease.Printable(name), busyText(&q))
				}
				answered, busy = time.Now(), busyText(&q)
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

// poller returns a function that reads the lock, or a once job that is running under its name.
// timed is ctx with the deadline of the wait.
func (a *app) poller(ctx, timed context.Context, locks *redlatch.Locker, name string, with sharing) func() (lease.Queue, error) {
	if with != (sharing{}) {
		return func() (lease.Queue, error) { return locks.Inspect(timed, name) }
	}
	p := inventory.Poller{Source: locks, Name: name}
	p.Deadline, _ = timed.Deadline()
	return func() (lease.Queue, error) {
		s, err := p.Poll(ctx)
		if err == nil {
			a.reportCaveats(&s)
		}
		return s.Queue, err
	}
}

// busyText says why a lock is not free.
func busyText(q *lease.Queue) string {
	if holders := q.Holders(); len(holders) > 0 {
		return "held by " + heldBy(holders, q.Now)
	}
	if s := q.Seal(); s.Closed() {
		return sealedText(s)
	}
	return "being handed to a waiter"
}
