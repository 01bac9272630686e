package app

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/internal/jobstate"
)

// completionTimeout limits how long tab completion waits for the store.
const completionTimeout = 300 * time.Millisecond

// CompleteNames completes the names of locks in use.
func (a *App) CompleteNames(_ *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	return a.complete(args, word, lockNames)
}

// CompleteJobs completes the names of recorded jobs and of locks in use.
func (a *App) CompleteJobs(_ *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	return a.complete(args, word, func(ctx context.Context, locks *redlatch.Locker, prefix string) []string {
		// NAME@PERIOD is the lock of a once job, not the job's name.
		names := slices.DeleteFunc(lockNames(ctx, locks, prefix), func(name string) bool { return strings.Contains(name, "@") })
		jobs, _ := jobstate.Of(locks).Jobs(ctx, prefix)
		return append(names, jobs...)
	})
}

// CompletePauses completes the names and prefixes that are paused.
func (a *App) CompletePauses(_ *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	return a.complete(args, word, func(ctx context.Context, locks *redlatch.Locker, _ string) (patterns []string) {
		rules, _ := jobstate.Of(locks).Pauses(ctx)
		for _, p := range rules {
			patterns = append(patterns, p.Pattern)
		}
		return patterns
	})
}

// A nameFinder returns the candidates for a prefix. It ignores errors, which a shell cannot show.
type nameFinder func(ctx context.Context, locks *redlatch.Locker, prefix string) []string

// complete completes a command's first argument.
func (a *App) complete(args []string, word string, find nameFinder) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	quiet := *a
	quiet.Console, quiet.CreatesNoDirectory = console.New(io.Discard, io.Discard), true
	var names []string
	_ = quiet.Query(completionTimeout, func(ctx context.Context, locks *redlatch.Locker, _ string) error {
		names = find(ctx, locks, word)
		return nil
	})
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, word) || jobstate.IsRecord(name) || jobstate.CheckPattern(name) != nil
	})
	slices.Sort(names)
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

func lockNames(ctx context.Context, locks *redlatch.Locker, prefix string) (names []string) {
	for name, err := range locks.Names(ctx, prefix) {
		if err != nil {
			break
		}
		names = append(names, name)
	}
	return names
}
