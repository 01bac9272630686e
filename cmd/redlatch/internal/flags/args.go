package flags

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flock"
	"github.com/redlatch/redlatch/lease"
)

// NoArgs rejects all arguments.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return exit.Usagef("%s takes no arguments, got %q", cmd.CommandPath(), args[0])
	}
	return nil
}

// OneName requires exactly one valid lock name.
func OneName(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		f := exit.Usagef("the lock name is missing")
		example, _, _ := strings.Cut(cmd.Example, "\n")
		example, _, _ = strings.Cut(example, "  ") // drop the description
		f.Hint = "for example: " + example
		return f
	case len(args) > 1:
		return exit.Usagef("expected one name, got %d; quote a name that contains spaces", len(args))
	}
	return CheckName(args[0])
}

// NameOrPath is like OneName, but replaces an absolute path with the name that redlatch flock uses
// for it. No lock name starts with "/".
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

// NameOrPrefix is like NameOrPath, but also accepts a prefix that ends in "/".
func NameOrPrefix(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) != 1 || !strings.HasSuffix(args[0], "/"):
		return NameOrPath(cmd, args)
	case args[0] == "/": // it looks like "everything", but would match only the locks of flock
		return exit.Usagef("the prefix before / is empty; write, for example, nightly/")
	}
	args[0] = flock.Prefix(args[0])
	return CheckName(strings.TrimSuffix(args[0], "/"))
}

// Optional accepts no arguments, or those that check accepts.
func Optional(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return check(cmd, args)
	}
}

// CheckName reports an invalid lock name as a usage failure.
func CheckName(name string) error {
	if err := lease.CheckName(name); err != nil {
		return exit.Usagef("%v", err)
	}
	return nil
}
