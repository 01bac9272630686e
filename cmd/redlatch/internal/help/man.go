package help

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/buildinfo"
)

// WriteManPages writes the pages for cmd and its subcommands to dir.
func WriteManPages(cmd *cobra.Command, dir string) error {
	path := filepath.Join(dir, strings.ReplaceAll(cmd.CommandPath(), " ", "-")+".1")
	if err := os.WriteFile(path, []byte(ManPage(cmd)), 0o644); err != nil {
		return err
	}
	for _, c := range cmd.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		if err := WriteManPages(c, dir); err != nil {
			return err
		}
	}
	return nil
}

// ManPage renders the help for cmd in roff. cobra's generator expects Markdown and does not support
// our examples, flag groups and exit codes.
func ManPage(cmd *cobra.Command) string {
	var b strings.Builder
	name := strings.ReplaceAll(cmd.CommandPath(), " ", "-")
	version, _ := buildinfo.Version()
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"redlatch %s\"\n", escape(strings.ToUpper(name)), escape(version))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", escape(name), escape(cmd.Short))
	b.WriteString(".SH SYNOPSIS\n")
	verbatim(&b, usageLines(cmd))
	b.WriteString(".SH EXAMPLES\n")
	verbatim(&b, cmd.Example)
	if cmd.Long != "" {
		b.WriteString(".SH DESCRIPTION\n")
		verbatim(&b, cmd.Long) // already wrapped
	}
	if cmd.HasAvailableSubCommands() {
		b.WriteString(".SH COMMANDS\n")
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() {
				fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", escape(name+"-"+c.Name()), escape(c.Short))
			}
		}
	}
	if !cmd.HasParent() {
		b.WriteString(".SH TOPICS\n")
		for _, t := range Topics {
			fmt.Fprintf(&b, ".SS %s \\- %s\n", escape(t.Name), escape(t.short))
			verbatim(&b, t.Text)
		}
	}
	b.WriteString(".SH OPTIONS\n")
	for _, group := range groups {
		writeManFlags(&b, cmd, group)
	}
	if codes := cmd.Annotations[ExitCodesKey]; codes != "" {
		b.WriteString(".SH EXIT STATUS\n")
		verbatim(&b, codes)
	}
	if cmd.HasParent() {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", escape(strings.ReplaceAll(cmd.Parent().CommandPath(), " ", "-")))
	}
	return b.String()
}

func writeManFlags(b *strings.Builder, cmd *cobra.Command, name string) {
	head := fmt.Sprintf(".SS %s\n", escape(name))
	eachFlag(cmd, name, func(f *pflag.Flag) {
		b.WriteString(head)
		head = ""
		value, about := pflag.UnquoteUsage(f)
		term := "\\fB" + escape("--"+f.Name) + "\\fR"
		if f.Shorthand != "" {
			term = "\\fB" + escape("-"+f.Shorthand) + "\\fR, " + term
		}
		if value != "" {
			term += " \\fI" + escape(value) + "\\fR"
		}
		fmt.Fprintf(b, ".TP\n%s\n%s\n", term, escape(strings.ReplaceAll(about, "\n", " ")))
	})
}

// verbatim writes text without filling lines.
func verbatim(b *strings.Builder, text string) {
	b.WriteString(".nf\n")
	for line := range strings.Lines(text) {
		b.WriteString(escape(strings.TrimRight(line, "\n")) + "\n")
	}
	b.WriteString(".fi\n")
}

// escape keeps roff from interpreting s or typesetting its hyphens and quotes, so that commands
// copied from a page work.
func escape(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`).Replace(s)
	if strings.HasPrefix(s, ".") {
		s = `\&` + s
	}
	return s
}
