package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// lockToBreak returns the named lock or, if that is free, the once job running under its name.
func (a *app) lockToBreak(ctx context.Context, locks *redlatch.Locker, name string, fence uint64) (inventory.Lock, error) {
	s, err := a.lookup(ctx, locks, name)
	if err != nil {
		return inventory.Lock{}, err
	}
	if len(s.Running) == 0 {
		return s.Lock, nil
	}
	var names []string
	for _, job := range s.Running {
		if len(s.Running) == 1 || job.Queue.Holders()[0].HasFence(fence) {
			return job, nil
		}
		names = append(names, quoted(job.Name))
	}
	f := usage("%d once jobs are running under %s", len(names), lease.Printable(name))
	f.next = "specify one of " + strings.Join(names, ", ")
	return inventory.Lock{}, f
}

// holderToBreak returns the holder that the options select, or nil if there is nothing to do.
func (a *app) holderToBreak(locks *redlatch.Locker, name string, q *lease.Queue, o *breakOptions) (*lease.Entry, error) {
	holders := q.Holders()
	switch {
	case len(holders) == 0 && q.Seal().By != "" && o.now && o.fence == 0:
		return &lease.Entry{Claim: lease.Claim{ID: q.Seal().Victim}}, nil // what an earlier break has closed
	case len(holders) == 0 && q.Seal().Closed():
		f := &failure{
			code: codeHeld, kind: "held", msg: fmt.Sprintf("%s is not held; it is %s", lease.Printable(name), sealedText(q.Seal())),
			next: "nothing was changed",
		}
		if q.Seal().By != "" {
			f.next += "; if the previous holder has stopped, run redlatch break --now " + quoted(name)
		}
		if once.Recorded(q.Seal()) != nil {
			f.next += "; use redlatch once --reset to run the job again"
		}
		return nil, f
	case len(holders) == 0 && o.take:
		// Whoever asked for it goes on in the belief that nobody gets in.
		return nil, &failure{
			code: codeHeld, kind: "held", msg: lease.Printable(name) + " is not held, so --take did not block it; use hold instead",
			next: "redlatch hold " + quoted(name) + " --for " + duration.Format(o.takeFor),
		}
	case len(holders) == 0:
		a.info("%s is already free", lease.Printable(name))
		if a.json {
			a.document(a.out, auditJSON{Schema: auditSchema, Outcome: "already_free", Name: name, Store: "", By: byJSON{locks.Owner().Name, locks.Owner().Host}})
		}
		return nil, nil
	case holders[0].ID == "":
		return nil, &failure{
			code: codeUsage, kind: "conflict", msg: fmt.Sprintf("%s is held by %s, which cannot be notified", lease.Printable(name), whoText(holders[0].Owner, holders[0].Foreign)),
			next: ousting(name, holders[0]),
		}
	case o.fence == 0 && len(holders) > 1:
		var fences []string
		for _, e := range holders {
			fences = append(fences, fmt.Sprintf("--fence %d (%s)", e.Ticket, lease.Printable(e.Owner.Name)))
		}
		f := usage("there are %d holders of %s: select one with --fence", len(holders), lease.Printable(name))
		f.next = strings.Join(fences, ", ")
		return nil, f
	case o.fence == 0:
		return &holders[0], nil
	}
	for _, e := range holders {
		if e.HasFence(o.fence) {
			return &e, nil
		}
	}
	return nil, &failure{
		code: codeHeld, kind: "held", msg: fmt.Sprintf("no holder of %s has fence %d; now held by %s", lease.Printable(name), o.fence, heldBy(holders, q.Now)),
		next: "nothing was changed",
	}
}
