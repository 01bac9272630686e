package input

import (
	"fmt"
	"strings"
)

// Limits of a TOML document.
const (
	MaxNesting = 8      // parts of a dotted key, and levels of arrays and inline tables
	MaxEntries = 10_000 // keys, tables and arrays
)

// CheckTOML rejects a document that exceeds MaxNesting or MaxEntries. Call it before parsing: the
// parser's memory use is quadratic in the depth of a key. Syntax errors are left to the parser.
func CheckTOML(path, text string) error {
	var dots, depth, entries int
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"', '\'':
			i += stringLength(text[i:]) - 1
		case '#':
			comment, _, _ := strings.Cut(text[i:], "\n")
			i += len(comment) - 1
		case '.':
			dots++
		case '[', '{':
			depth++
			entries++
		case ']', '}':
			depth = max(depth-1, 0)
		case '=':
			dots = 0
			entries++
		case ',', '\n':
			dots = 0
		}
		if dots >= MaxNesting || depth > MaxNesting {
			return fmt.Errorf("%s: line %d: nesting exceeds the limit of %d levels", path, 1+strings.Count(text[:i], "\n"), MaxNesting)
		}
		if entries > MaxEntries {
			return fmt.Errorf("%s: file exceeds the limit of %d keys, tables and arrays", path, MaxEntries)
		}
	}
	return nil
}

// stringLength returns the length, with quotes, of the TOML string at the start of text.
func stringLength(text string) int {
	quote := text[:1]
	delimiter := strings.Repeat(quote, 3)
	if !strings.HasPrefix(text, delimiter) {
		delimiter = quote
	}
	for i := len(delimiter); i < len(text); i++ {
		if text[i] == '\\' && quote == `"` {
			i++
		} else if strings.HasPrefix(text[i:], delimiter) {
			// The content of a multi-line string may itself end in quotes.
			return len(text) - len(strings.TrimLeft(text[i:], quote))
		}
	}
	return len(text)
}
