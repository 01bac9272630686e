package flags

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flock"
	"github.com/redlatch/redlatch/lease"
)

// NoArgs is the Args of commands that take none.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return exit.Usagef("%s takes no arguments, there is %q", cmd.CommandPath(), args[0])
	}
	return nil
}

// OneName is the Args of commands that are about one lock.
func OneName(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		f := exit.Usagef("the lock name is missing")
		example, _, _ := strings.Cut(cmd.Example, "\n")
		example, _, _ = strings.Cut(example, "  ") // what it does stands behind it
		f.Hint = "for example: " + example
		return f
	case len(args) > 1:
		return exit.Usagef("expected one name, got %d; quote a name that contains spaces", len(args))
	}
	return CheckName(args[0])
}

// NameOrPath is the Args of commands that look at a lock which there is. Since no name begins with
// a "/", one that does is a file's, as redlatch flock locks it.
func NameOrPath(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && strings.HasPrefix(args[0], "/") {
		name, err := flock.Name(args[0])
		if err != nil {
			return err
		}
		args[0] = name
	}
	return OneName(cmd, args)
}

// CheckName reports an invalid lock name as a usage failure.
func CheckName(name string) error {
	if err := lease.CheckName(name); err != nil {
		return exit.Usagef("%v", err)
	}
	return nil
}
