package doctorcmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

// page formats each finding and its fix, without secrets. With --quiet, it omits checks that passed.
func (d *diagnosis) page(c *console.Console) string {
	findings := slices.DeleteFunc(slices.Clone(d.findings), func(f checkup.Finding) bool { return c.Quiet && f.Result == checkup.OK })
	if screen := c.Screen(); screen.Terminal {
		return terminalPage(screen, findings, c.Redact)
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, f := range findings {
		fmt.Fprintf(w, "%s\t%s\t%s\n", resultText(f), checkText(f), f.Reason)
		if f.Fix != "" {
			fmt.Fprintf(w, "\t\t%s%s\n", fixLabel(f), f.Fix)
		}
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return c.Redact(b.String())
}

// minReasonWidth is the least room in which a reason is wrapped beside the name of its check.
const minReasonWidth = 36

// terminalPage lists the checks that passed, and then each problem as a paragraph. The worst problem
// comes last, where it stays on the screen.
func terminalPage(s view.Screen, findings []checkup.Finding, redact func(string) string) string {
	slices.SortStableFunc(findings, func(a, b checkup.Finding) int {
		return slices.Index(bySeverity, a.Result) - slices.Index(bySeverity, b.Result)
	})
	// A secret must be redacted before a line break can divide it.
	printable := func(text string) string { return lease.Printable(redact(text)) }
	commands := regexp.MustCompile(commandPattern)
	var resultWidth, checkWidth int
	for _, f := range findings {
		resultWidth = max(resultWidth, view.Width(resultText(f)+"  "))
		if f.Result == checkup.OK {
			checkWidth = max(checkWidth, view.Width(printable(checkText(f))+"  "))
		}
	}
	var b strings.Builder
	for i, f := range findings {
		isProblem := f.Result != checkup.OK
		if isProblem && i > 0 {
			b.WriteString("\n")
		}
		heading := view.Pad(s.State(resultText(f)), resultWidth) + printable(checkText(f))
		indent := view.Pad("", resultWidth+checkWidth)
		if isProblem || s.Width-len(indent) < minReasonWidth {
			b.WriteString(heading + "\n")
			heading = ""
			indent = view.Pad("", resultWidth)
		}
		b.WriteString(s.WrapAtSpaces(view.Pad(heading, len(indent)), indent, redact(f.Reason)))
		if f.Fix != "" {
			// The lines after the advice are a script, which must stay as it is to be copied.
			advice, script, _ := strings.Cut(redact(f.Fix), "\n")
			b.WriteString(s.WrapAround(commands, indent, indent+"  ", fixLabel(f)+lease.Printable(advice)))
			for line := range strings.Lines(script) {
				b.WriteString(lease.Printable(strings.TrimSuffix(line, "\n")) + "\n")
			}
		}
	}
	return b.String()
}

// commandPattern matches a command in a fix, which must stay on one line to be copied. SQL ends at a
// semicolon. Other commands also end at a comma, or at a word that continues the sentence.
const commandPattern = `\b(ALTER|COMMENT|CREATE|DROP|GRANT|RENAME|REVOKE|SELECT|SET GLOBAL) [^;]*` +
	`|\b(ACL|CLUSTER|CONFIG|REPLICAOF|SENTINEL|etcdctl|redlatch) .*?([,;]| and | or |$)`

func resultText(f checkup.Finding) string {
	if f.Result == checkup.Fail {
		return strings.ToUpper(string(f.Result))
	}
	return string(f.Result)
}

func checkText(f checkup.Finding) string {
	if f.Server == "" {
		return f.Check
	}
	return f.Check + " of " + f.Server
}

func fixLabel(f checkup.Finding) string {
	if f.Result == checkup.OK {
		return "better: " // an optional improvement
	}
	return "fix: "
}
