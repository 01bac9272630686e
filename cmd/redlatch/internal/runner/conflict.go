package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

// acquireError turns what the library says about a failed acquire into what a person
// wants to know: who has it, since when, and what can be done.
func (r *job) acquireError(err error) error {
	if err == nil {
		return nil
	}
	if f := r.period.SkipError(err); f != nil {
		return f
	}
	f := diagnose.Explain(err)
	switch f.Code {
	case exit.Held:
	case exit.Unavailable, exit.Denied:
		return r.storeFailure(f)
	default:
		return f
	}
	q, unknown := r.inspect()
	if r.o.Wait != 0 && errors.Is(unknown, redlatch.ErrUnavailable) && !diagnose.IsTimeout(unknown) { // it was held when the store last said something
		return r.storeFailure(diagnose.Explain(unknown))
	}
	f.Message = r.name + " is " + r.describeBlocker(q, unknown, err)
	who := "redlatch who " + view.Quote(r.name)
	f.Hint = "not waiting (use -w 10m to wait; " + who + ")"
	if r.o.Wait != 0 {
		f.Kind = "wait_timeout"
		f.Hint = "gave up after " + duration.Format(r.o.Wait) + " (" + who + ")"
	}
	if r.nested() {
		f.Hint = r.name + " appears to be held by the enclosing run"
		if r.o.Subcommand != "" { // what runs a command
			f.Hint += ": use --reentrant to run inside it"
		}
		f.Hint += " (" + who + ")"
	}
	return f
}

// storeFailure adds the store's name and the consequence for the command to f.
func (r *job) storeFailure(f *exit.Error) *exit.Error {
	f.Message = r.store.Name + ": " + f.Message
	if f.Code != exit.Unavailable || r.o.OnUnavailable != UnavailableRun {
		f.Message += "; nothing was run"
	}
	diagnose.RefineHint(f, r.StoreURL)
	return f
}

// nowFree is said of a lock that no other claim has or waits for: it is ours by now, or will be at once.
const nowFree = "now free"

func (r *job) inspect() (lease.Queue, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return r.locks.Inspect(ctx, r.name)
}

// currentBlocker says the same while we wait.
func (r *job) currentBlocker() string {
	q, err := r.inspect()
	return r.describeBlocker(q, err, nil)
}

// describeBlocker says who or what keeps us from the lock, by a look at the store, which knows since when. If the store did not tell, or it is over
// by now, what the refusal said must do.
func (r *job) describeBlocker(q lease.Queue, err, acquireErr error) string {
	if err == nil {
		all := len(q.Claims)
		q.Claims = slices.DeleteFunc(q.Claims, func(e lease.Entry) bool { return r.waiter != nil && r.waiter.store.ownsClaim(e.ID) })
		if len(q.Claims) == 0 && !q.Seal().Closed() && (all > 0 || acquireErr == nil) {
			return nowFree
		}
		holders := q.Holders()
		if len(holders) > 0 {
			r.result.Holder = new(view.NewHolder(holders[0], q.Now))
			text := "held by " + view.HoldersText(holders, q.Now)
			if inventory.IsReservation(holders[0].Owner) && holders[0].Owner.Name == r.locks.Owner().Name {
				text += "; this is your reservation: redlatch hold --end " + view.Quote(r.name) + " ends it"
			}
			if first := q.Waiters(); acquireErr != nil && len(first) > 0 && r.o.FitsWith(holders) {
				text += "; " + lease.Printable(first[0].Owner.Name) + " is ahead in the queue"
			}
			return text
		}
		if seal := q.Seal(); seal.Closed() {
			return view.SealText(seal)
		}
	}
	var sealed *redlatch.SealedError
	if errors.As(acquireErr, &sealed) {
		return view.SealText(sealed.Seal)
	}
	var held *redlatch.HeldError
	if errors.As(acquireErr, &held) && held.Holder != nil {
		r.result.Holder = new(view.NewHolder(lease.Entry{
			Claim: lease.Claim{Owner: held.Holder.Owner}, Ticket: held.Holder.Ticket, Foreign: held.Holder.Foreign,
		}, time.Time{}))
		text := "held by " + view.OwnerText(held.Holder.Owner, held.Holder.Foreign)
		if held.Holder.Ticket > 0 { // a store draws it from its clock when the claim comes
			text += ", requested at " + time.UnixMicro(int64(held.Holder.Ticket)).UTC().Format("2006-01-02 15:04:05 UTC")
		}
		if held.Left > 0 {
			text += "; lease expires in " + duration.Format(held.Left) + " unless renewed"
		}
		return text
	}
	if err != nil && acquireErr == nil {
		return "holder unknown because the store is not responding"
	}
	return "being handed to an earlier waiter"
}
