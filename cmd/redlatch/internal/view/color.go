package view

import "strings"

// These colors come from the terminal's own palette, which suits its background. They are not bold,
// because many terminals would then select a variant that is too pale for a light background.
const (
	red        = "\x1b[31m"
	green      = "\x1b[32m"
	yellow     = "\x1b[33m"
	magenta    = "\x1b[35m"
	cyan       = "\x1b[36m"
	resetColor = "\x1b[0m"
)

// colorOf returns the color for the state of a lock, job, run or check, or "" if it has none.
func colorOf(state string) string {
	switch state {
	case "ok":
		return green
	case "warn", "unknown", "expiring", "paused", "interrupted":
		return yellow
	case "FAIL", "failed", "lost", "abandoned", "not_started", "max_runtime":
		return red
	case "held", "full", "reserved", "running":
		return cyan
	case "late":
		return magenta
	}
	return ""
}

// State colors the words of text that name a state, as in "held,paused" or "failed (exit 1)".
func (s Screen) State(text string) string {
	if !s.Color {
		return text
	}
	var b strings.Builder
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ' ' || r == ',' }) {
		separator, rest, _ := strings.Cut(text, word)
		text = rest
		if color := colorOf(word); color != "" {
			word = color + word + resetColor
		}
		b.WriteString(separator + word)
	}
	return b.String() + text
}
