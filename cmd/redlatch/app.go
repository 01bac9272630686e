package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/internal/input"
	"github.com/redlatch/redlatch/internal/nearest"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/quorum"
)

// app is one invocation of the program.
type app struct {
	*console

	storeFlag, namespaceFlag, templateFlag, configFlag, profileFlag string

	storeGiven bool // --store is there, with whatever

	settings *settings // what files and variables say; nil: not read yet
	tolerant bool      // a file that cannot be read is told, and no reason to end
	ttlSet   bool      // they say how long a lease is
	local    bool      // files on this host are what is wanted if no store is configured
	alone    bool      // a store that nobody else sees is of use
	readOnly bool      // the command must not create the lock directory
	leaves   bool      // locks are left to others: they outlive this process
	gapless  bool      // a lock passes on without gaps for clients that poll
	scan     bool      // list other libraries' Redis locks too
	code     int       // where a command ends with one that is no failure of ours

	storeURL storeurl.URL // the store in use, for refineHint

	away  func() *quorum.NoQuorumError // who of several servers did not answer; nil: there is one
	keyed bool                         // locks are keys that other libraries can have too
}

func newApp(stdout, stderr io.Writer) *app {
	return &app{console: &console{out: &printed{w: stdout}, err: stderr}}
}

// main carries out one command line and returns the exit code.
func (a *app) main(args []string) int {
	root := a.root()
	root.SetArgs(args)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		describeFlags(root)
	}
	err := a.logAs(input.Value(os.Getenv(logVariable)))
	if err == nil {
		err = root.Execute()
	}
	if written := a.out.err; err == nil && written != nil {
		err = internal("cannot write the output: %v", written)
	}
	if err == nil {
		return a.code
	}
	f := explain(err)
	if evaluated(root, args) {
		fmt.Fprintf(a.out, "(exit %d)\n", f.code) // eval of nothing would be success
	}
	if f.code == codeDenied && (f.next == "" || f.next == hintLogin || f.next == hintLoneUser) && a.bared() {
		f.next = unbared
	}
	a.fail(f)
	return f.code
}

func (a *app) root() *cobra.Command {
	var version bool
	cmd := &cobra.Command{
		Use:   "redlatch COMMAND",
		Short: "distributed locks for jobs and scripts",
		Example: `redlatch run nightly -- ./report.sh          run a job unless it is running on any host
redlatch run -w 10m deploy -- ./deploy.sh    wait up to ten minutes for the lock
redlatch who nightly                         show the holder and the waiters
redlatch ls                                  list all locks
token=$(redlatch acquire deploy) || exit     acquire a lock in a script`,
		Long:              platformText,
		Annotations:       map[string]string{exitCodes: allCodes},
		SilenceErrors:     true,
		SilenceUsage:      true,
		Args:              cobra.ArbitraryArgs, // or cobra answers for us
		PersistentPreRunE: a.configure,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case version:
				return a.version()
			case len(args) > 0:
				return unknownCommand(cmd, args[0])
			}
			fmt.Fprint(a.err, helpPage(cmd))
			return &failure{code: codeUsage, kind: "usage", msg: "the command is missing", told: true}
		},
	}
	cmd.SetOut(a.out)
	cmd.SetErr(a.err)
	cmd.CompletionOptions.DisableDefaultCmd = true
	cmd.SetHelpCommand(a.helpCommand(cmd))
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { fmt.Fprint(a.out, helpPage(cmd)) })
	cmd.SetUsageFunc(func(cmd *cobra.Command) error { fmt.Fprint(a.err, helpPage(cmd)); return nil })
	cmd.SetFlagErrorFunc(flagError)

	f := cmd.PersistentFlags()
	f.Var(&storesValue{text: &a.storeFlag}, "store", "use the store at `URL`, or env:NAME to read it from a variable; specify\nthree or more to lock on a majority of servers")
	f.Var(placeValue{&a.namespaceFlag}, "namespace", "prefix every lock name with `NS`/")
	f.Var(placeValue{&a.templateFlag}, "key-template", "build Redis keys from the template `KEY`, such as app:{name}:lock, to\nshare locks with another program")
	f.Var(placeValue{&a.configFlag}, "config", "read `FILE` after the system and user configuration files")
	f.Var(placeValue{&a.profileFlag}, "profile", "use the configuration profile `NAME`")
	f.BoolVar(&a.json, "json", false, "print one JSON document")
	f.BoolVarP(&a.quiet, "quiet", "q", false, "print errors only")
	f.BoolVarP(&a.verbose, "verbose", "v", false, "log each step")
	group(f, "Store", "store", "namespace", "key-template", "config", "profile")
	group(f, "Output", "json", "quiet", "verbose")
	cmd.Flags().BoolVar(&version, "version", false, "print the version")
	group(cmd.Flags(), "Output", "version")

	cmd.AddCommand(
		a.runCommand(), a.onceCommand(), a.electCommand(), a.resignCommand(), a.flockCommand(),
		a.acquireCommand(), a.renewCommand(), a.releaseCommand(), a.holdCommand(), a.breakCommand(), a.auditCommand(), a.keepCommand(),
		a.whoCommand(), a.lsCommand(), a.isHeldCommand(), a.waitCommand(), a.keysCommand(), a.doctorCommand(), a.benchCommand(),
		a.configCommand(), a.completionCommand(cmd), a.manCommand(cmd), a.versionCommand(),
	)
	return cmd
}

// otherWords are commands by the names that they have elsewhere.
var otherWords = map[string]string{"unlock": "release", "lock": "acquire", "exec": "run", "list": "ls", "status": "who", "steal": "break"}

func unknownCommand(root *cobra.Command, word string) error {
	var names []string
	for _, c := range root.Commands() {
		if c.Hidden {
			continue
		}
		names = append(append(names, c.Name()), c.Aliases...)
	}
	f := usage("unknown command %q", word)
	f.next = root.CommandPath() + " --help lists the commands"
	if near := cmp.Or(otherWords[word], nearest.Of(word, names)); near != "" {
		f.next = "did you mean redlatch " + near + "?"
	}
	return f
}

// flagError adds to what pflag says about a flag. It never has the value of --store in
// it: that is text to pflag, and read later.
func flagError(cmd *cobra.Command, err error) error {
	f := usage("%v", err)
	f.next = cmd.CommandPath() + " --help lists the flags"
	var wrong *pflag.InvalidValueError
	if errors.As(err, &wrong) {
		f.msg = fmt.Sprintf("--%s: %v", wrong.GetFlag().Name, plainly(wrong.GetFlag(), wrong.GetValue(), errors.Unwrap(wrong)))
		return f
	}
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return f
	}
	f.msg = "unknown flag --" + unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); short != "" {
		f.msg = "unknown flag -" + unknown.GetSpecifiedName()
		return f
	}
	var names []string
	cmd.Flags().VisitAll(func(flag *pflag.Flag) { names = append(names, flag.Name) })
	if near := nearest.Of(unknown.GetSpecifiedName(), names); near != "" {
		f.next = "did you mean --" + near + "?"
	}
	return f
}

// lookedAt is the Args of commands that look at a lock which there is. Since no name begins with
// a "/", one that does is a file's, as redlatch flock locks it.
func lookedAt(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && strings.HasPrefix(args[0], "/") {
		name, err := flockName(args[0])
		if err != nil {
			return err
		}
		args[0] = name
	}
	return oneName(cmd, args)
}

// oneName is the Args of commands that are about one lock.
func oneName(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		f := usage("the lock name is missing")
		example, _, _ := strings.Cut(cmd.Example, "\n")
		example, _, _ = strings.Cut(example, "  ") // what it does stands behind it
		f.next = "for example: " + example
		return f
	case len(args) > 1:
		return usage("expected one name, got %d; quote a name that contains spaces", len(args))
	}
	return checkName(args[0])
}
