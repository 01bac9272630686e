// Package cli assembles the command tree and executes a command line.
package cli

import (
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/alarm"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/jobcmd"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/lockcmd"
	"github.com/redlatch/redlatch/internal/input"
)

// Main runs the process's command line and returns the exit code.
func Main() int {
	alarm.Start()
	child.RunLauncher()
	if os.Getenv("GOGC") == "" {
		// Package initialization almost fills the default minimum heap, so even the shortest
		// command would pay for a collection.
		debug.SetGCPercent(150)
	}
	cobra.MousetrapHelpText = "" // otherwise cobra refuses to run from a Windows shortcut
	return Execute(NewApp(os.Stdout, os.Stderr), os.Args[1:])
}

// NewApp returns the state for an invocation that writes to stdout and stderr.
func NewApp(stdout, stderr io.Writer) *app.App {
	return &app.App{Console: console.New(stdout, stderr), ConfigFlags: configFlags}
}

// Execute runs one command line and returns the exit code.
func Execute(a *app.App, args []string) int {
	root := Root(a)
	root.SetArgs(args)
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		prepareCompletion(root)
	}
	err := a.SetLogFormat(input.Value(os.Getenv(console.EnvLog)))
	if err == nil {
		err = root.Execute()
	}
	if written := a.Stdout.Err; err == nil && written != nil {
		err = exit.Internalf("cannot write the output: %v", written)
	}
	if err == nil {
		return a.ExitCode
	}
	f := diagnose.Explain(err)
	if isExport(root, args) {
		fmt.Fprintf(a.Stdout, "(exit %d)\n", f.Code) // eval of empty output would succeed
	}
	if f.Code == exit.Denied && (f.Hint == "" || f.Hint == diagnose.HintLogin || f.Hint == diagnose.HintLoneUser) && a.PasswordRemoved(a.StoreURL) {
		f.Hint = hintPasswordRemoved
	}
	a.PrintError(f)
	return f.Code
}

const hintPasswordRemoved = "the enclosing run adds no password to the environment: give that run its URL in REDLATCH_URL, or use ?password_file="

// isExport reports whether a shell will evaluate the output. It inspects the raw arguments because
// the flags or the command name may have failed to parse.
func isExport(root *cobra.Command, args []string) bool {
	cmd, _, _ := root.Find(args)
	export := func(word string) bool { return strings.HasPrefix(word, "--export") }
	return (cmd == root || cmd.Name() == "acquire") && slices.ContainsFunc(args, export)
}

// configFlags returns the flags of run and acquire that the configuration can set, by key.
func configFlags() map[string]*pflag.Flag {
	scratch := NewApp(io.Discard, io.Discard)
	flags := make(map[string]*pflag.Flag)
	for _, cmd := range []*cobra.Command{lockcmd.Acquire(scratch), jobcmd.Run(scratch)} {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			of := f.Annotations[help.GroupKey]
			if len(of) == 0 || of[0] == "Output" || slices.Contains([]string{"nonblock", "command", "for-pid"}, f.Name) {
				return
			}
			flags[strings.ReplaceAll(f.Name, "-", "_")] = f
		})
	}
	return flags
}
