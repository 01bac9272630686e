package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) resignCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "resign NAME",
		Short: "make the leader of an election step down",
		Example: `redlatch resign scheduler
redlatch resign --json scheduler | jq -r .advertise`,
		Long: `Notify the leader, immediately or at its next renewal. It stops its command and rejoins
the election behind the other candidates. The next candidate takes over when the command
has stopped or the lease has expired. For a lock that is not an election, use
redlatch break.`,
		Annotations: map[string]string{exitCodes: `  0  the leader was notified, or there is no leader
 64  invalid flag, name or store URL
 69  the store is unavailable; the outcome is unknown
 70  internal error
 75  NAME is not an election, or the leader has changed
 77  the store denied access
 78  the configuration is invalid`},
		Args:              oneName,
		ValidArgsFunction: a.completeNames,
		RunE:              func(_ *cobra.Command, args []string) error { return a.resign(args[0]) },
	}
}

func (a *app) resign(name string) error {
	return a.ask(queryTimeout, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		q, err := locks.Inspect(ctx, name)
		if err != nil {
			return err
		}
		holders := q.Holders()
		switch {
		case len(holders) == 0:
			a.info("%s has no leader", lease.Printable(name))
			a.tellLeader(leaderOf(name, store, elect.Leader{}, nil))
			return nil
		case !elect.Candidate(holders[0].Owner):
			return &failure{
				code: codeHeld, kind: "held", msg: lease.Printable(name) + " is not an election: it is held by " + heldBy(holders, q.Now),
				next: ousting(name, holders[0]),
			}
		}
		broken, err := locks.Break(ctx, name, redlatch.BreakOptions{Fence: holders[0].Ticket, Reason: "told to resign"})
		if errors.Is(err, redlatch.ErrNotHeld) || errors.Is(err, redlatch.ErrHeld) {
			return notBroken(name, err)
		}
		if err != nil {
			return err
		}
		who := leaderOf(name, store, elect.Leader{Name: broken.Owner.Name, Value: broken.Owner.Note, Fence: broken.Ticket}, nil)
		a.info("%s: %s; it was told to resign, and another candidate can take over within %s", lease.Printable(name), who, duration.Format(broken.Left.Round(time.Millisecond)))
		a.tellLeader(who)
		return nil
	})
}

// tellLeader prints who leads, or did, for programs.
func (a *app) tellLeader(doc leaderJSON) {
	if a.json {
		a.document(a.out, doc)
	}
}
