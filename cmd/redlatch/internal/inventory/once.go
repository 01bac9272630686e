package inventory

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/listing"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// Labels that package once stores.
const (
	slotLabel      = "once.Slot"      // a running job, whose name does not identify it as one
	scheduledLabel = "once.Scheduled" // a scheduled run, which also holds a period
)

// calendarPeriod matches the period names of [once.Per] and [once.Scheduled].
var calendarPeriod = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\d{4}-(W\d\d|\d\d(-\d\d(T\d\d(:\d\d)?(Z|[+-]\d\d:\d\d))?)?)$`)
})

// scheduledPeriod matches the beginning of the period names of [once.Scheduled].
var scheduledPeriod = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d[Z+-]`)
})

// IsScheduled reports whether l, one of the [Periods] of name, belongs to a scheduled time.
func (l Lock) IsScheduled(name string) bool {
	return scheduledPeriod().MatchString(strings.TrimPrefix(l.Name, name+"@"))
}

// Periods returns the locks named name@PERIOD, which once uses instead of name itself. After
// an error, they may be incomplete.
func Periods(ctx context.Context, source Source, name string) ([]Lock, error) {
	o := Options{Prefix: name + "@"}
	found, err := List(ctx, source, o)
	if errors.Is(err, redlatch.ErrUnavailable) && !errors.Is(err, ErrStalled) {
		found, err = List(ctx, source, o) // one timeout should not fail the command
	}
	for _, unread := range found.Unread {
		if errors.Is(unread, redlatch.ErrUnavailable) && !vote.MissedMinority(unread) {
			err = unread
		}
	}
	return slices.DeleteFunc(found.Locks, func(l Lock) bool { return State(&l.Queue) == Free }), err
}

// Running returns the periods of name in which a once job is running.
func Running(name string, periods []Lock) []Lock {
	var running []Lock
	for _, l := range periods {
		isPeriod := calendarPeriod().MatchString(strings.TrimPrefix(l.Name, name+"@"))
		if slices.ContainsFunc(l.Queue.Holders(), func(e lease.Entry) bool {
			return (isPeriod || e.Owner.Labels[slotLabel] != "") && !IsMark(e.Owner) && !IsReservation(e.Owner)
		}) {
			running = append(running, l)
		}
	}
	return running
}

// IsOnceRecord reports whether l is only a mark, or the record of a past run or attempt.
func (l Lock) IsOnceRecord() bool {
	seal := l.Queue.Seal()
	return once.Recorded(seal) != nil || once.Attempted(seal) != nil || Mark(&l.Queue) != nil
}

// IsMark reports whether o is the owner of a [Mark].
func IsMark(o lease.Owner) bool { return listing.IsMark(o) }

// Mark returns the lease in which [once.Mark] has stored a mark, or nil. Other stores keep a mark in
// a seal. Listings show both forms as sealed, because no process relies on this lease.
func Mark(q *lease.Queue) *lease.Entry {
	if holders := q.Holders(); len(holders) > 0 && IsMark(holders[0].Owner) {
		return &holders[0]
	}
	return nil
}

// Holders returns the holders of q. A mark has none.
func Holders(q *lease.Queue) []lease.Entry {
	if Mark(q) != nil {
		return nil
	}
	return q.Holders()
}

// SealedFor returns the remaining time of q's seal or mark.
func SealedFor(q *lease.Queue) time.Duration {
	if mark := Mark(q); mark != nil {
		return mark.Expires.Sub(q.Now)
	}
	return q.Seal().For
}
