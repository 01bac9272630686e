package runner

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

// NameAndCommand is the Args of commands that run one under a lock. It reads the flags between the
// name and "--", which can be none of the command's.
func NameAndCommand(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() == 0 && len(args) > 1 && args[1] != "--" {
		f := exit.Usagef("the lock name is missing before --")
		f.Hint = "redlatch " + cmd.Name() + " NAME -- " + view.Quote(args[0]) + " ..."
		return f
	}
	flags, _ := SplitFlags(args)
	if len(flags) == 0 {
		return nil
	}
	if err := cmd.ParseFlags(flags); err != nil {
		return cmd.FlagErrorFunc()(cmd, err)
	}
	if more := cmd.Flags().Args(); len(more) > 0 {
		return exit.Usagef("unexpected argument %s: only flags may appear between the name and --", view.Quote(more[0]))
	}
	if help, _ := cmd.Flags().GetBool("help"); help {
		return pflag.ErrHelp
	}
	return nil
}

// SplitFlags takes NAME FLAG... -- COMMAND apart; rest has no flags of ours.
func SplitFlags(args []string) (flags, rest []string) {
	dashes := slices.Index(args, "--")
	if dashes < 2 || !strings.HasPrefix(args[1], "-") {
		return nil, args
	}
	return args[1:dashes], slices.Concat(args[:1], args[dashes:])
}

// ParseArgs takes NAME [--] COMMAND apart.
func (o *Options) ParseArgs(args []string) (name string, argv []string, err error) {
	_, args = SplitFlags(args)
	example := "for example: redlatch " + o.Subcommand + " nightly/report -- ./report.sh"
	if len(args) == 0 {
		f := exit.Usagef("the lock name is missing")
		f.Hint = example
		return "", nil, f
	}
	name, argv = args[0], args[1:]
	if err := flags.CheckName(name); err != nil {
		return "", nil, err
	}
	dashes := len(argv) > 0 && argv[0] == "--"
	switch {
	case dashes:
		argv = argv[1:]
	case len(argv) > 0 && strings.HasPrefix(argv[0], "-"):
		return "", nil, MisplacedFlagError(o.Subcommand, name, argv[0], " -- COMMAND")
	}
	switch {
	case o.script != "" && len(argv) > 0:
		return "", nil, exit.Usagef("specify either -c or a command, not both")
	case o.script != "":
		return name, process.Shell(o.script, o.shell), nil
	case o.shell:
		return "", nil, exit.Usagef("--shell requires -c")
	case len(argv) == 0 || argv[0] == "":
		f := exit.Usagef("the command is missing")
		f.Hint = example
		return "", nil, f
	}
	return name, argv, nil
}

// MisplacedFlagError refuses a flag where a command is expected.
func MisplacedFlagError(verb, name, flag, rest string) *exit.Error {
	f := exit.Usagef("%s must come before the lock name", flag)
	f.Hint = "redlatch " + verb + " " + flag + " ... " + view.Quote(name) + rest
	return f
}

// parseCandidateArgs takes NAME and what may stand behind it apart.
func (o *ElectOptions) parseCandidateArgs(args []string) (name string, argv []string, err error) {
	if len(args) != 1 || o.script != "" {
		return o.ParseArgs(args)
	}
	return args[0], nil, flags.CheckName(args[0])
}
