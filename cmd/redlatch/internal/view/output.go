package view

import (
	"regexp"
	"strings"

	"github.com/redlatch/redlatch/lease"
)

var (
	// toFirstColumn matches the escape sequences that progress bars use in place of a carriage return.
	toFirstColumn = regexp.MustCompile(`\x1b\[[01]?G`)

	// escapeSequence matches a control sequence such as a color, a command such as a title or a link,
	// and the selection of a character set. See ECMA-48.
	escapeSequence = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\a\x1b\n]*(\a|\x1b\\)|[ -/]*[0-~])`)
)

// OutputLines converts a command's output to printable lines of plain text. It removes colors, and
// keeps only the last state of a line that was redrawn.
func OutputLines(output string) (lines []string) {
	output = escapeSequence.ReplaceAllString(toFirstColumn.ReplaceAllString(output, "\r"), "")
	for line := range strings.Lines(output) {
		shown := ""
		for state := range strings.SplitSeq(strings.TrimSuffix(line, "\n"), "\r") {
			if strings.TrimSpace(state) != "" {
				shown = state
			}
		}
		lines = append(lines, lease.Printable(strings.ReplaceAll(applyBackspaces(shown), "\t", "    ")))
	}
	return lines
}

// applyBackspaces lets the text after a backspace overwrite the text before it.
func applyBackspaces(line string) string {
	var cells []rune
	column := 0
	for _, r := range line {
		switch {
		case r == '\b':
			column = max(column-1, 0)
			continue
		case column < len(cells):
			cells[column] = r
		default:
			cells = append(cells, r)
		}
		column++
	}
	return string(cells)
}
