package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) renewCommand() *cobra.Command {
	o := acquireOptions{ttl: redlatch.DefaultTTL}
	cmd := &cobra.Command{
		Use:   "renew NAME [TOKEN]",
		Short: "extend a lock taken by redlatch acquire",
		Example: `redlatch renew --ttl 10m deploy "$token" || exit
redlatch renew deploy                        with the token in REDLATCH_TOKEN
echo "$token" | redlatch renew deploy -`,
		Long: tokenText + `
Extend the lease to --ttl from now. A lease is never shortened, and a lost lock is never
reacquired. If the lock is lost, stop the work that it protects.`,
		Annotations:       map[string]string{exitCodes: renewCodes},
		Args:              nameAndToken,
		ValidArgsFunction: a.completeNames,
		RunE:              func(_ *cobra.Command, args []string) error { return a.renew(args, &o) },
	}
	o.given = cmd.Flags().Changed
	cmd.Flags().Var(leaseValue{o.length(&o.ttl)}, "ttl", "extend the lease to `DUR` from now (default 30s)")
	group(cmd.Flags(), "Lease", "ttl")
	return cmd
}

const renewCodes = `  0  the lock was renewed
 64  invalid flag, name, token or store URL
 69  the store is unavailable; the outcome is unknown
 70  internal error
 77  the store denied access
 78  the configuration is invalid
 79  the lock was lost: it expired, was broken or has another holder`

func (a *app) renew(args []string, o *acquireOptions) error {
	token, err := a.token(args)
	if err != nil {
		return err
	}
	for _, doubt := range o.doubts {
		a.warn("%s", doubt)
	}
	return a.detached(redlatch.Config{}, func(locks *redlatch.Locker, store *opened) error {
		o.leaseOf(store)
		ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
		defer cancel()
		held, err := locks.Resume(ctx, args[0], token, redlatch.Options{TTL: o.ttl, NoRenew: true})
		if err != nil {
			return lostText(args[0], err)
		}
		if a.json {
			doc := holdOf(held, o.ttl, store.name)
			doc.Token = "" // whoever renews has it
			a.document(a.out, doc)
			return nil
		}
		a.detail("renewed %s, fence %d; %s", args[0], held.Fence(), until(time.Until(held.Until())))
		return nil
	})
}

// lostText says which lock was lost, which explain leaves to who called.
func lostText(name string, err error) error {
	f := explain(err)
	var lost *redlatch.LostError
	switch {
	case !errors.As(err, &lost):
	case lost.Loss.Why == lease.Vanished:
		f.msg = "the lock " + lease.Printable(name) + " is no longer held: it was released, expired, or deleted"
	case lost.Loss.Why == lease.Taken:
		f.msg = lease.Printable(name) + " is not held with this token, but by " + lost.Loss.By
	}
	if f.code == codeLost {
		f.next = "stop the work that the lock protects (redlatch who " + quoted(name) + ")"
	}
	return f
}
