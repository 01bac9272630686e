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
	summary, details, _ := strings.Cut(cmd.Long, "\n\n")
	writeManSection(&b, "SYNOPSIS", usageLines(cmd))
	writeManSection(&b, "DESCRIPTION", summary)
	writeManSection(&b, "EXAMPLES", cmd.Example)
	for _, s := range commandSections(cmd) {
		fmt.Fprintf(&b, ".SH %s\n", escape(strings.ToUpper(s.title)))
		for _, c := range s.items {
			fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", escape(name+"-"+c.Name()), escape(c.Short))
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
	if list := cmd.Annotations[FlagsKey]; list != "" {
		verbatim(&b, list)
	}
	for _, s := range flagSections(cmd) {
		fmt.Fprintf(&b, ".SS %s\n", escape(s.title))
		for _, f := range s.items {
			writeManFlag(&b, f)
		}
	}
	writeManSection(&b, "EXIT STATUS", cmd.Annotations[ExitCodesKey])
	writeManSection(&b, "NOTES", details)
	if cmd.HasParent() {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", escape(strings.ReplaceAll(cmd.Parent().CommandPath(), " ", "-")))
	}
	return b.String()
}

// writeManSection writes text that is already wrapped under a title, unless the text is empty.
func writeManSection(b *strings.Builder, title, text string) {
	if text != "" {
		b.WriteString(".SH " + title + "\n")
		verbatim(b, text)
	}
}

func writeManFlag(b *strings.Builder, f *pflag.Flag) {
	value, about := pflag.UnquoteUsage(f)
	term := "\\fB" + escape("--"+f.Name) + "\\fR"
	if f.Shorthand != "" {
		term = "\\fB" + escape("-"+f.Shorthand) + "\\fR, " + term
	}
	if value != "" {
		term += " \\fI" + escape(value) + "\\fR"
	}
	fmt.Fprintf(b, ".TP\n%s\n%s\n", term, escape(about))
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
