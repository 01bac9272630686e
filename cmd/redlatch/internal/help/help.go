// Package help renders help pages, help topics and man pages.
//
// It avoids cobra's templates because text/template uses reflection in a way that makes the linker
// keep every method, which doubles the size of the binary.
package help

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// groups lists the flag headings in display order.
var groups = []string{"Period", "Waiting", "Lease", "Child", "History", "Pause", "Server", "Output", "Store"}

const (
	GroupKey     = "group" // flag annotation: its heading
	ExitCodesKey = "exit"  // command annotation: its exit codes
	UsageKey     = "usage" // command annotation: its usage lines
)

// Group lists flags under the heading name.
func Group(f *pflag.FlagSet, name string, flags ...string) {
	for _, flag := range flags {
		if err := f.SetAnnotation(flag, GroupKey, []string{name}); err != nil {
			panic(err) // there is no such flag
		}
	}
}

// Page returns the --help text for cmd.
func Page(cmd *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s - %s\n\n", cmd.CommandPath(), cmd.Short)
	writeIndented(&b, cmd.Example)
	b.WriteString("\nUsage:\n")
	writeIndented(&b, usageLines(cmd))
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAliases: %s\n", strings.Join(cmd.Aliases, ", "))
	}
	if cmd.Long != "" {
		fmt.Fprintf(&b, "\n%s\n", cmd.Long)
	}
	if cmd.HasSubCommands() {
		b.WriteString("\nCommands:\n")
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() {
				fmt.Fprintf(&b, "  %-12s %s\n", c.Name(), c.Short)
			}
		}
	}
	if !cmd.HasParent() {
		b.WriteString("\nTopics (redlatch help TOPIC):\n" + topicList())
	}
	for _, name := range groups {
		writeFlagGroup(&b, cmd, name)
	}
	if codes := cmd.Annotations[ExitCodesKey]; codes != "" {
		b.WriteString("\nExit codes:\n")
		writeIndented(&b, codes)
	}
	return b.String()
}

func usageLines(cmd *cobra.Command) string {
	if lines := cmd.Annotations[UsageKey]; lines != "" {
		return lines
	}
	// UseLine includes inherited flags only after parsing.
	return strings.TrimSuffix(cmd.UseLine(), " [flags]") + " [flags]"
}

func writeIndented(b *strings.Builder, lines string) {
	for line := range strings.Lines(lines) {
		b.WriteString("  " + line)
	}
	b.WriteString("\n")
}

func writeFlagGroup(b *strings.Builder, cmd *cobra.Command, name string) {
	head := "\n" + name + ":\n"
	eachFlag(cmd, name, func(f *pflag.Flag) {
		b.WriteString(head)
		head = ""
		value, about := pflag.UnquoteUsage(f)
		left := "      --" + f.Name
		if f.Shorthand != "" {
			left = "  -" + f.Shorthand + ", --" + f.Name
		}
		if value != "" {
			left += " " + value
		}
		for line := range strings.Lines(about) {
			fmt.Fprintf(b, "%-31s %s\n", left, strings.TrimSuffix(line, "\n"))
			left = ""
		}
	})
}

// eachFlag visits the flags under one heading. A command that parses its own arguments accepts only
// the Store flags.
func eachFlag(cmd *cobra.Command, heading string, visit func(f *pflag.Flag)) {
	if cmd.DisableFlagParsing && heading != "Store" {
		return
	}
	see := func(f *pflag.Flag) {
		if of := f.Annotations[GroupKey]; !f.Hidden && len(of) > 0 && of[0] == heading {
			visit(f)
		}
	}
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	all.AddFlagSet(cmd.LocalFlags())
	all.AddFlagSet(cmd.InheritedFlags()) // cobra merges these only during parsing
	all.VisitAll(see)
}

// Exit code lists that several commands share.
const (
	QueryCodes = `  0  success
 64  invalid flag, name or store URL
 69  the store is unavailable
 70  internal error
 77  the store denied access
 78  the configuration is invalid`

	AllCodes = `  0  success; codes not listed here come from the command
 64  invalid flag, name or store URL
 69  the store is unavailable; nothing was run
 70  internal error
 75  the lock is held, the wait timed out, or the job is paused (see -E)
 77  the store denied access
 78  the configuration is invalid
 79  the lock was lost; the command was stopped if it was still running
124  --max-runtime was exceeded
126  the command cannot be run; 127: it was not found (the lock is not acquired)
128+n  signal n terminated the command or interrupted the wait`
)
