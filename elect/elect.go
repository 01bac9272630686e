// Package elect makes one of many processes the leader: the one that holds a lock, for as
// long as it holds it.
//
// [Run] campaigns, leads until that is lost or done, and campaigns again. The leader's ctx
// ends before another one can be elected, by its own clock, so there are never two whose
// ctx has not ended as long as processes are scheduled; one that was stopped for longer
// learns it when it runs again. What must not be done by two whatever happens is for the
// resource to refuse, by the fence, which grows from leader to leader.
//
// A renewal that fails changes nothing: the next one is tried, and the leader leads until
// its lease is over. So a leader that can be reached no more is followed by another one
// after the TTL at the latest, and the shorter that is, the less trouble it outlives.
package elect

import (
	"context"
	"errors"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Options say how to campaign. The zero value is the default.
type Options struct {
	// Lock is how the lock is held. Its Note is the leader's advertised value, such as the
	// address under which it serves: see [Leader]. What it says of waiting, readers, slots
	// and reentrancy means nothing here.
	Lock redlatch.Options

	// Changed is told when this process begins (true) and ceases to lead, in turn; nil:
	// nobody is. Of a leadership that is lost it hears at once, when lead may not have
	// returned yet.
	Changed func(leads bool)
}

// Run leads whenever it is elected, until ctx ends or lead returns.
//
// lead is called once for each term, with a ctx that ends with the leadership or with ctx,
// and must return soon after that: until then this process does not campaign again. If it
// returns before, it resigns, and Run returns its error. If it was lost, Run campaigns
// again, after a pause that grows from term to term that ends soon, whatever lead has
// returned.
//
// The error is that of ctx, of lead, or why it is no use to go on: ErrDenied, ErrInvalid and
// their kind. A store that does not answer is asked again until ctx ends.
func Run(ctx context.Context, locks *redlatch.Locker, name string, o Options, lead func(ctx context.Context, held *redlatch.Held) error) error {
	l := Candidacy(o.Lock)
	for fails := 0; ; {
		held, err := locks.Lock(ctx, name, l)
		if err == nil {
			began := time.Now()
			var lost bool
			if lost, err = term(ctx, held, o, lead); !lost {
				return err
			}
			if time.Since(began) > redlatch.DefaultTTL {
				fails = 0
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil && !slices.ContainsFunc(passing, func(kind error) bool { return errors.Is(err, kind) }) {
			return err
		}
		fails++
		if !elapsed.Pause(ctx, backoff(fails)) {
			return context.Cause(ctx)
		}
	}
}

// passing are the errors after which it is of use to ask again.
var passing = []error{redlatch.ErrUnavailable, redlatch.ErrHeld, redlatch.ErrSealed, redlatch.ErrQueueFull, redlatch.ErrLost}

// mark is a label of all who hold a lock to lead, or wait for it.
const mark = "campaigns"

// Candidacy returns the options by which Run asks for the lock. It is for those who lead with
// something else than a function.
func Candidacy(o redlatch.Options) redlatch.Options {
	o.Shared, o.Slots, o.Weight, o.Reentrant, o.MaxWait, o.MaxAttempts = false, 0, 0, false, 0, 0
	o.Confirm = true // disables local handoff, so that the stored Note and fence are always the leader's
	labels := map[string]string{mark: "yes"}
	maps.Copy(labels, o.Labels)
	o.Labels = labels
	return o
}

// Candidate reports whether somebody holds a lock, or waits for it, to lead: who makes him give
// it up interrupts a term, and no work that is done once.
func Candidate(o redlatch.Owner) bool { return o.Labels[mark] != "" }

// term is one leadership. It reports whether it was lost.
func term(ctx context.Context, held *redlatch.Held, o Options, lead func(ctx context.Context, held *redlatch.Held) error) (lost bool, err error) {
	leads, end := held.ContextWith(ctx)
	defer end()
	defer func() {
		// Also where lead or Changed panics. A release that finds the hold lost says so; that it
		// came too late to close the name is no loss of who has led to the end.
		released := held.Unlock()
		if found, ok := errors.AsType[*redlatch.LostError](released); ok && found.Loss.Why != lease.Unsealed {
			lost, err = true, errors.Join(err, released)
		}
	}()
	if o.Changed != nil {
		o.Changed(true)
		ceases := sync.OnceFunc(func() { o.Changed(false) })
		defer ceases()                                    // before the next one can be told that it leads // mutant: one-leader-told
		defer context.AfterFunc(held.Context(), ceases)() // who has lost may take long to stop // mutant: loss-told-first
	}
	err = lead(leads, held)
	ended := context.Cause(leads)
	over := ctx.Err() != nil || errors.Is(ended, context.DeadlineExceeded) // which leads may have reached before ctx
	if err == nil && (over || errors.Is(ended, redlatch.ErrClosed)) {
		err = ended // not by lead: nobody resigned
	}
	return false, err
}

// backoff grows from 100 ms to 5 s, with jitter, so that those who lost one leader's store
// do not come back at once, and one that loses each term at once does not spin.
func backoff(fails int) time.Duration {
	d := min(100*time.Millisecond<<min(fails-1, 6), 5*time.Second)
	return d/2 + rand.N(d/2)
}

// Leader is who leads. The zero value is nobody.
type Leader struct {
	Name  string // its owner's
	Value string // what it advertises
	Fence uint64 // higher from leader to leader
}

// Observe yields who leads, at once and whenever that changes, until ctx ends or the loop
// does. It asks the store every so often (every of 0 is each second), and an error stands
// for a time in which nobody knows: the last leader may lead on.
func Observe(ctx context.Context, locks *redlatch.Locker, name string, every time.Duration) iter.Seq2[Leader, error] {
	if every <= 0 {
		every = time.Second
	}
	return func(yield func(Leader, error) bool) {
		var last Leader
		for first, failed := true, false; ; {
			now, err := Look(ctx, locks, name)
			if ctx.Err() != nil {
				return
			}
			switch {
			case err != nil && !failed, err == nil && (first || failed || now != last):
				if !yield(now, err) {
					return
				}
			}
			if failed = err != nil; !failed {
				first, last = false, now
			}
			if !elapsed.Pause(ctx, every) {
				return
			}
		}
	}
}

// Look says who leads now; the zero Leader is nobody.
func Look(ctx context.Context, locks *redlatch.Locker, name string) (Leader, error) {
	q, err := locks.Inspect(ctx, name)
	if err != nil {
		return Leader{}, err
	}
	for _, e := range q.Holders() {
		return Leader{Name: e.Owner.Name, Value: e.Owner.Note, Fence: e.Ticket}, nil
	}
	return Leader{}, nil
}
