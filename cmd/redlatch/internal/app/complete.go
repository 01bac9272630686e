package app

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
)

// completionTimeout limits how long tab completion waits for the store.
const completionTimeout = 300 * time.Millisecond

// CompleteNames completes the names of locks in use. It prints no errors.
func (a *App) CompleteNames(_ *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	quiet := *a
	quiet.Console = console.New(io.Discard, io.Discard)
	var names []string
	quiet.ReadOnly = true
	err := quiet.Query(completionTimeout, func(ctx context.Context, locks *redlatch.Locker, _ string) error {
		for name, err := range locks.Names(ctx, word) {
			if err != nil {
				return err
			}
			if strings.HasPrefix(name, word) {
				names = append(names, name)
			}
		}
		return nil
	})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
