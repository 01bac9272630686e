package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/admincmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/agentcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/benchcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/configcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/doctorcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/jobcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/lockcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/servecmd"
	"github.com/redlatch/redlatch/internal/nearest"
)

// Root returns the command tree.
func Root(a *app.App) *cobra.Command {
	var version bool
	cmd := &cobra.Command{
		Use:   "redlatch COMMAND",
		Short: "distributed locks for jobs and scripts",
		Example: `redlatch run nightly -- ./report.sh        # run a job unless it is running
redlatch run -w 10m deploy -- ./deploy.sh  # wait up to ten minutes
redlatch who nightly                       # show the holder and the waiters
redlatch ls                                # list all locks
t=$(redlatch acquire --ttl 1h db) || exit  # acquire a lock in a script
redlatch help run                          # show a command's help`,
		Long: `Run a command under a named lock, so that only one copy runs at a time. First
set REDLATCH_URL to a store: redis://HOST, or file: for a single host.` + help.PlatformText,
		Annotations:       map[string]string{help.ExitCodesKey: help.AllCodes},
		SilenceErrors:     true,
		SilenceUsage:      true,
		Args:              cobra.ArbitraryArgs, // RunE reports unknown commands
		PersistentPreRunE: a.Configure,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case version:
				return printVersion(a)
			case len(args) > 0:
				return unknownCommand(cmd, args[0])
			}
			fmt.Fprint(a.Stderr, help.Page(cmd))
			return &exit.Error{Code: exit.Usage, Kind: exit.KindUsage, Message: "the command is missing", Reported: true}
		},
	}
	cmd.SetOut(a.Stdout)
	cmd.SetErr(a.Stderr)
	cmd.CompletionOptions.DisableDefaultCmd = true
	cmd.SetHelpCommand(helpCommand(a, cmd))
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { fmt.Fprint(a.Stdout, help.Page(cmd)) })
	cmd.SetUsageFunc(func(cmd *cobra.Command) error { fmt.Fprint(a.Stderr, help.Page(cmd)); return nil })
	cmd.SetFlagErrorFunc(flags.Error)

	f := cmd.PersistentFlags()
	f.Var(&flags.Stores{Value: &a.StoreFlag}, "store", "keep locks at `URL`, such as redis://host, instead of REDLATCH_URL; env:NAME reads a variable; three or more lock on a majority of servers")
	f.Var(flags.NonEmpty{Value: &a.NamespaceFlag}, "namespace", "prefix every lock name with `NS`/")
	f.Var(flags.NonEmpty{Value: &a.TemplateFlag}, "key-template", "build Redis keys from the template `KEY`, such as app:{name}:lock, to share locks with another program")
	f.Var(flags.NonEmpty{Value: &a.ConfigFlag}, "config", "read `FILE` after the system and user configuration files")
	f.Var(flags.NonEmpty{Value: &a.ProfileFlag}, "profile", "use the configuration profile `NAME`")
	f.BoolVar(&a.JSON, "json", false, "print one JSON document")
	f.BoolVarP(&a.Quiet, "quiet", "q", false, "print errors only")
	f.BoolVarP(&a.Verbose, "verbose", "v", false, "log each step")
	f.BoolVar(&a.Literal, "literal", false, "accept a name that looks like a pattern")
	f.Lookup("literal").Hidden = true // help names describes it, and so does the error that calls for it
	help.Group(f, "Store", "store", "namespace", "key-template", "config", "profile")
	help.Group(f, "Output", "json", "quiet", "verbose")
	cmd.Flags().BoolVar(&version, "version", false, "print the version")
	help.Group(cmd.Flags(), "Output", "version")

	cmd.AddCommand(
		jobcmd.Run(a), jobcmd.Once(a), jobcmd.Elect(a), jobcmd.Resign(a), flockCommand(a),
		jobcmd.History(a), admincmd.Pause(a), admincmd.Resume(a),
		lockcmd.Acquire(a), lockcmd.Renew(a), lockcmd.Release(a), lockcmd.Hold(a), admincmd.Break(a), admincmd.Audit(a), lockcmd.Keep(a),
		admincmd.Who(a), admincmd.List(a), admincmd.IsHeld(a), admincmd.Wait(a), admincmd.Keys(a), servecmd.New(a), doctorcmd.New(a), benchcmd.New(a),
		agentcmd.New(a), configcmd.New(a), completionCommand(a, cmd), manCommand(a, cmd), versionCommand(a),
	)
	return cmd
}

// synonyms maps other tools' command names to ours, for suggestions.
var synonyms = map[string]string{"lock": "acquire", "exec": "run", "list": "ls", "status": "who", "steal": "break", "unpause": "resume", "jobs": "history"}

func unknownCommand(root *cobra.Command, word string) error {
	var names []string
	for _, c := range root.Commands() {
		if c.Hidden {
			continue
		}
		names = append(append(names, c.Name()), c.Aliases...)
	}
	f := exit.Usagef("unknown command %q", word)
	f.Hint = root.CommandPath() + " --help lists the commands"
	if near := cmp.Or(synonyms[word], nearest.Of(word, names)); near != "" {
		f.Hint = "did you mean redlatch " + near + "?"
	}
	if word == "unlock" {
		f.Hint = "redlatch release frees your own lock, and redlatch break another holder's"
	}
	return f
}
