package app

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

var errPattern = errors.New("wildcards are not supported")

// IsPatternError reports whether err comes from [App.RejectPattern].
func IsPatternError(err error) bool {
	f, ok := errors.AsType[*exit.Error](err)
	return ok && errors.Is(f.Cause, errPattern)
}

// RejectPattern returns a usage error if a name or prefix that the user typed was meant as a
// pattern. Wildcards are valid in names, so it must belong to no lock or job, and either contain
// "/*", as in the configuration, or match another lock or job. locks may be nil.
func (a *App) RejectPattern(ctx context.Context, locks *redlatch.Locker, name string) error {
	if a.Literal || !strings.ContainsAny(name, "*?[") {
		return nil
	}
	glob := inventory.Filter{Prefix: strings.TrimSuffix(name, "/"), Glob: true}
	known, ok := knownNames(ctx, locks, glob)
	own := func(other string) bool {
		underPrefix := strings.HasSuffix(name, "/") && strings.HasPrefix(other, name)
		return other == name || strings.HasPrefix(other, name+"@") || underPrefix
	}
	matched := func(other string) bool { return !strings.HasPrefix(other, glob.Prefix) && glob.MatchName(other) }
	meantAsPattern := strings.Contains(name, "/*") || slices.ContainsFunc(known, matched)
	if !ok || slices.ContainsFunc(known, own) || !meantAsPattern {
		return nil
	}
	f := exit.Usagef("%s: %v, and no lock or job has this name", lease.Printable(name), errPattern)
	f.Hint = "use a name from " + a.Command("ls", name) + " or, for wait, pause, resume, history and audit, a prefix such as " +
		view.Quote(admin.PrefixOfGlob(name)) + "; --literal accepts the name as it is"
	f.Cause = errPattern
	return f
}

// knownNames returns the locks in use and the jobs that glob may match. ok is false if the store
// cannot be read, which the command itself reports. A user who may not list names gets fewer.
func knownNames(ctx context.Context, locks *redlatch.Locker, glob inventory.Filter) (names []string, ok bool) {
	if locks == nil {
		return nil, true
	}
	q, err := locks.Inspect(ctx, glob.Prefix) // a listing may lack a new lock
	switch {
	case err != nil:
		return nil, false
	case inventory.State(&q) != inventory.Free:
		names = append(names, glob.Prefix)
	}
	found, _ := inventory.List(ctx, locks, inventory.Options{Filter: glob, NamesOnly: true})
	for _, l := range found.Locks {
		names = append(names, l.Name)
	}
	jobs, _ := jobstate.Of(locks).Jobs(ctx, glob.LiteralPrefix())
	return append(names, jobs...), true
}
