package inventory

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Filter selects locks. A lock must match every field that is set.
type Filter struct {
	Prefix string

	// Glob also treats Prefix as a [path.Match] pattern. The pattern may match the whole name or
	// the part before a "/" or "@".
	Glob bool

	States      []string
	Owner, Host string // of a holder or waiter
	OlderThan   time.Duration
}

// LiteralPrefix returns the prefix that all matching names share.
func (f *Filter) LiteralPrefix() string {
	if i := strings.IndexAny(f.Prefix, `*?[\`); f.Glob && i >= 0 {
		return f.Prefix[:i]
	}
	return f.Prefix
}

// MatchName reports whether name matches Prefix.
func (f *Filter) MatchName(name string) bool {
	if strings.HasPrefix(name, f.Prefix) {
		return true
	}
	for end := len(name); f.Glob && end > 0; end = strings.LastIndexAny(name[:end], "/@") {
		if ok, _ := path.Match(f.Prefix, name[:end]); ok { // a malformed pattern is only a prefix
			return true
		}
	}
	return false
}

// excludesRecords reports whether no mark or record of a past run can match. One that has waiters is
// listed by their processes.
func (f *Filter) excludesRecords() bool {
	excludesSealed := len(f.States) > 0 && !slices.Contains(f.States, Sealed)
	needsClaim := f.Owner != "" || f.Host != "" || f.OlderThan > 0
	return excludesSealed || needsClaim
}

func (f *Filter) matchQueue(q *lease.Queue) bool {
	state, since := State(q), heldSince(q)
	switch {
	case state == Free && len(q.Claims) == 0: // released after its name was listed
		return false
	case len(f.States) > 0 && !slices.Contains(f.States, state):
		return false
	case f.OlderThan > 0 && (since.IsZero() || q.Now.Sub(since) < f.OlderThan):
		return false
	case f.Owner == "" && f.Host == "":
		return true
	}
	return slices.ContainsFunc(slices.Concat(Holders(q), q.Waiters()), func(e lease.Entry) bool {
		return (f.Owner == "" || e.Owner.Name == f.Owner) && (f.Host == "" || e.Owner.Host == f.Host)
	})
}

// Order is a sort order. Ties are broken by name.
type Order int

// Sort orders.
const (
	ByName    Order = iota
	ByAge           // longest held first
	ByWaiters       // most waiters first
)

func (o Order) compare(a, b Lock) int {
	byName := strings.Compare(a.Name, b.Name)
	switch o {
	case ByAge:
		// Compare start times, not ages, because each lock was read at a different time.
		x, y := heldSince(&a.Queue), heldSince(&b.Queue)
		if x.IsZero() || y.IsZero() {
			x, y = y, x // unknown sorts last
		}
		return cmp.Or(x.Compare(y), byName)
	case ByWaiters:
		return cmp.Or(cmp.Compare(len(b.Queue.Waiters()), len(a.Queue.Waiters())), byName)
	default:
		return byName
	}
}
