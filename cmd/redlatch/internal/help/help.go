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

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

// Annotations of a command.
const (
	CommonKey    = "common" // the flags that most users need, in order, separated by spaces
	FlagsKey     = "flags"  // the list of flags, if the command parses its own arguments
	ExitCodesKey = "exit"   // its exit codes
	UsageKey     = "usage"  // its usage lines
)

// GroupKey annotates a flag with its group. The configuration also uses the group, to tell apart
// flags that have the same name.
const GroupKey = "group"

// Group assigns flags to the group name.
func Group(f *pflag.FlagSet, name string, flags ...string) {
	for _, flag := range flags {
		if err := f.SetAnnotation(flag, GroupKey, []string{name}); err != nil {
			panic(err) // there is no such flag
		}
	}
}

// screen is the terminal that every page fits. Flags are wrapped to it here, and other text is
// wrapped in the source.
var screen = view.Screen{Terminal: true, Width: 80}

// flagWidth is the number of columns before the description of a flag.
const flagWidth = 32

// Page returns the --help text for cmd. The first paragraph of cmd.Long opens the page, and the
// others end it.
func Page(cmd *cobra.Command) string {
	var b strings.Builder
	summary, details, _ := strings.Cut(cmd.Long, "\n\n")
	fmt.Fprintf(&b, "%s - %s\n\n%s\n", cmd.CommandPath(), cmd.Short, summary)
	writeSection(&b, "Examples", cmd.Example)
	writeSection(&b, "Usage", usageLines(cmd))
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAliases: %s\n", strings.Join(cmd.Aliases, ", "))
	}
	for _, s := range commandSections(cmd) {
		fmt.Fprintf(&b, "\n%s:\n", s.title)
		for _, c := range s.items {
			fmt.Fprintf(&b, "  %-12s %s\n", c.Name(), c.Short)
		}
	}
	if !cmd.HasParent() {
		b.WriteString("\nTopics (redlatch help TOPIC):\n" + topicList())
	}
	writeSection(&b, "Flags", cmd.Annotations[FlagsKey])
	for _, s := range flagSections(cmd) {
		fmt.Fprintf(&b, "\n%s:\n", s.title)
		for _, f := range s.items {
			writeFlag(&b, f)
		}
	}
	writeSection(&b, "Exit codes", cmd.Annotations[ExitCodesKey])
	writeSection(&b, "Details", details)
	return b.String()
}

func usageLines(cmd *cobra.Command) string {
	if lines := cmd.Annotations[UsageKey]; lines != "" {
		return lines
	}
	// UseLine includes inherited flags only after parsing.
	return strings.TrimSuffix(cmd.UseLine(), " [flags]") + " [flags]"
}

// writeSection writes indented text under a title, unless the text is empty.
func writeSection(b *strings.Builder, title, text string) {
	if text == "" {
		return
	}
	fmt.Fprintf(b, "\n%s:\n", title)
	for line := range strings.SplitSeq(text, "\n") {
		b.WriteString(strings.TrimRight("  "+line, " ") + "\n")
	}
}

func writeFlag(b *strings.Builder, f *pflag.Flag) {
	value, about := pflag.UnquoteUsage(f)
	left := "      --" + f.Name
	if f.Shorthand != "" {
		left = "  -" + f.Shorthand + ", --" + f.Name
	}
	if value != "" {
		left += " " + value
	}
	b.WriteString(screen.Wrap(view.Pad(left+" ", flagWidth), view.Pad("", flagWidth), about))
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
126  the command cannot be run; 127: it was not found (the lock is not
     acquired)
128+n  signal n terminated the command or interrupted the wait`
)
