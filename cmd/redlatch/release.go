package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

func (a *app) releaseCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "release NAME [TOKEN]",
		Short: "release a lock taken by redlatch acquire",
		Example: `redlatch release deploy "$token"
trap 'redlatch release deploy' EXIT          with the token in REDLATCH_TOKEN
echo "$token" | redlatch release deploy -`,
		Long: tokenText + `
Releasing twice is not an error. Neither is releasing an expired lock that is now free or
shared, but release reports it, because another process may have held it in the meantime.`,
		Annotations: map[string]string{exitCodes: `  0  the lock was released, or was no longer held
 64  invalid flag, name, token or store URL
 69  the store is unavailable; the outcome is unknown
 70  internal error
 75  the lock has another holder: yours was lost, or the token is wrong
 77  the store denied access
 78  the configuration is invalid`},
		Args:              nameAndToken,
		ValidArgsFunction: a.completeNames,
		RunE:              func(_ *cobra.Command, args []string) error { return a.release(args) },
	}
}

// releaseJSON is what became of a release, redlatch.release/v1.
type releaseJSON struct {
	Schema  string `json:"schema"`
	Name    string `json:"name"`
	Outcome string `json:"outcome"` // released, not_held
	Store   string `json:"store"`
}

func (a *app) release(args []string) error {
	name := args[0]
	token, err := a.token(args)
	if err != nil {
		return err
	}
	return a.ask(queryTimeout, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		doc := releaseJSON{"redlatch.release/v1", name, "released", store}
		err := locks.Release(ctx, name, token)
		var held *redlatch.HeldError
		switch {
		case errors.As(err, &held):
			return notOurs(name, held)
		case errors.Is(err, redlatch.ErrNotHeld):
			doc.Outcome = "not_held"
			a.info("%s was no longer held with this token", lease.Printable(name))
		case err != nil:
			return err
		default:
			a.detail("released %s", name)
		}
		if a.json {
			a.document(a.out, doc)
		}
		return nil
	})
}

func notOurs(name string, held *redlatch.HeldError) *failure {
	return &failure{
		code: codeHeld, kind: "held",
		msg:  lease.Printable(name) + " is not held with this token, but by " + whoText(held.Holder.Owner, held.Holder.Foreign) + "; nothing was released",
		next: "redlatch who " + quoted(name),
	}
}
