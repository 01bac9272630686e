package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// notAcquired turns what the library says about a failed acquire into what a person
// wants to know: who has it, since when, and what can be done.
func (r *running) notAcquired(err error) error {
	if err == nil {
		return nil
	}
	if f := r.only.before(err); f != nil {
		return f
	}
	f := explain(err)
	switch f.code {
	case codeHeld:
	case codeUnavailable, codeDenied:
		return r.storeFailure(f)
	default:
		return f
	}
	q, unknown := r.look()
	if r.o.wait != 0 && errors.Is(unknown, redlatch.ErrUnavailable) && !isTimeout(unknown) { // it was held when the store last said something
		return r.storeFailure(explain(unknown))
	}
	f.msg = r.name + " is " + r.inTheWay(q, unknown, err)
	who := "redlatch who " + quoted(r.name)
	f.next = "not waiting (use -w 10m to wait; " + who + ")"
	if r.o.wait != 0 {
		f.kind = "wait_timeout"
		f.next = "gave up after " + duration.Format(r.o.wait) + " (" + who + ")"
	}
	if r.nested() {
		f.next = r.name + " appears to be held by the enclosing run"
		if r.o.verb != "" { // what runs a command
			f.next += ": use --reentrant to run inside it"
		}
		f.next += " (" + who + ")"
	}
	return f
}

// storeFailure adds the store's name and the consequence for the command to f.
func (r *running) storeFailure(f *failure) *failure {
	f.msg = r.store.name + ": " + f.msg
	if f.code != codeUnavailable || r.o.onUnavailable != runWithout {
		f.msg += "; nothing was run"
	}
	r.refineHint(f)
	return f
}

// free is said of a lock that no other claim has or waits for: it is ours by now, or will be at once.
const free = "now free"

func (r *running) look() (lease.Queue, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return r.locks.Inspect(ctx, r.name)
}

// waitsFor says the same while we wait.
func (r *running) waitsFor() string {
	q, err := r.look()
	return r.inTheWay(q, err, nil)
}

// inTheWay says who or what keeps us from the lock, by a look at the store, which knows since when. If the store did not tell, or it is over
// by now, what the refusal said must do.
func (r *running) inTheWay(q lease.Queue, err, refusal error) string {
	if err == nil {
		all := len(q.Claims)
		q.Claims = slices.DeleteFunc(q.Claims, func(e lease.Entry) bool { return r.waiting != nil && r.waiting.store.asked(e.ID) })
		if len(q.Claims) == 0 && !q.Seal().Closed() && (all > 0 || refusal == nil) {
			return free
		}
		holders := q.Holders()
		if len(holders) > 0 {
			r.result.Holder = new(holderOf(holders[0], q.Now))
			text := "held by " + heldBy(holders, q.Now)
			if inventory.IsReservation(holders[0].Owner) && holders[0].Owner.Name == r.locks.Owner().Name {
				text += "; this is your reservation: redlatch hold --end " + quoted(r.name) + " ends it"
			}
			if first := q.Waiters(); refusal != nil && len(first) > 0 && r.o.besides(holders) {
				text += "; " + lease.Printable(first[0].Owner.Name) + " is ahead in the queue"
			}
			return text
		}
		if seal := q.Seal(); seal.Closed() {
			return sealedText(seal)
		}
	}
	var sealed *redlatch.SealedError
	if errors.As(refusal, &sealed) {
		return sealedText(sealed.Seal)
	}
	var held *redlatch.HeldError
	if errors.As(refusal, &held) && held.Holder != nil {
		r.result.Holder = new(holderOf(lease.Entry{
			Claim: lease.Claim{Owner: held.Holder.Owner}, Ticket: held.Holder.Ticket, Foreign: held.Holder.Foreign,
		}, time.Time{}))
		text := "held by " + whoText(held.Holder.Owner, held.Holder.Foreign)
		if held.Holder.Ticket > 0 { // a store draws it from its clock when the claim comes
			text += ", requested at " + time.UnixMicro(int64(held.Holder.Ticket)).UTC().Format("2006-01-02 15:04:05 UTC")
		}
		if held.Left > 0 {
			text += "; lease expires in " + duration.Format(held.Left) + " unless renewed"
		}
		return text
	}
	if err != nil && refusal == nil {
		return "holder unknown because the store is not responding"
	}
	return "being handed to an earlier waiter"
}

func sealedText(s lease.Seal) string {
	left, by := duration.Format(s.For), lease.Printable(s.By)
	if s.Reason != "" {
		by += " (" + lease.Printable(s.Reason) + ")"
	}
	if redlatch.Taken(s) {
		return fmt.Sprintf("blocked for another %s: force-released by %s", left, by)
	}
	if s.By != "" {
		return fmt.Sprintf("blocked for up to %s: broken by %s, and the previous holder may still be running", left, by)
	}
	if done := once.Recorded(s); done != nil {
		return doneText(*done, s.For)
	}
	if tried := once.Attempted(s); tried != nil {
		return "an attempt started " + attemptText(*tried) + "; the record expires in " + left
	}
	return "blocked for another " + left + " by its last holder (--hold-at-least)"
}

// heldBy is the first holder, and how many others there are.
func heldBy(holders []lease.Entry, now time.Time) string {
	e := holders[0]
	if inventory.IsReservation(e.Owner) {
		return lease.Printable(e.Owner.Name) + ", who reserved it" + noteText(e.Owner) + " for " + duration.Format(e.Expires.Sub(now)) + " more"
	}
	var b strings.Builder
	b.WriteString(whoText(e.Owner, e.Foreign) + noteText(e.Owner))
	if len(holders) > 1 {
		fmt.Fprintf(&b, " and %d more", len(holders)-1)
	}
	b.WriteString(sharedText(holders))
	if e.Foreign == "" {
		b.WriteString(" for " + duration.Format(now.Sub(e.Granted)))
	}
	switch {
	case e.Expires.IsZero():
		b.WriteString("; the lease never expires")
		return b.String()
	case inventory.RenewedAt(e, now).IsZero():
		b.WriteString("; lease")
	default:
		fmt.Fprintf(&b, "; lease renewed %s ago,", duration.Format(now.Sub(inventory.RenewedAt(e, now))))
	}
	fmt.Fprintf(&b, " expires in %s unless renewed", duration.Format(e.Expires.Sub(now)))
	return b.String()
}

// noteText is what a holder says of himself to those whom he keeps waiting.
func noteText(o lease.Owner) string {
	if o.Note == "" {
		return ""
	}
	return " (" + lease.Printable(o.Note) + ")"
}

// whoText names a holder. All of it was written by somebody else.
func whoText(o lease.Owner, foreign string) string {
	if foreign != "" {
		return "a program that does not use redlatch (value " + lease.Abridged(foreign) + ")"
	}
	if o.Host == "" || strings.HasSuffix(o.Name, "@"+o.Host) {
		return o.String()
	}
	o.Name += " on " + o.Host
	return o.String()
}
