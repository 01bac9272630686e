package view

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/clipperhouse/displaywidth"
)

// A Screen describes where text is shown. The zero value is a pipe or a file, which receives the
// text unchanged.
type Screen struct {
	Terminal bool // text must fit in Width
	Width    int  // in columns
	Color    bool
}

// Width returns the number of columns that text occupies. A Chinese character occupies two, and a
// color none.
func Width(text string) int {
	return displaywidth.Options{ControlSequences: true}.String(text)
}

// Pad appends spaces to text until it occupies width columns.
func Pad(text string, width int) string {
	return text + strings.Repeat(" ", max(width-Width(text), 0))
}

// Shorten replaces the end of text with an ellipsis if text is wider than width.
func Shorten(text string, width int) string {
	const ellipsis = "..."
	if width < len(ellipsis) {
		return displaywidth.TruncateString(text, max(width, 0), "")
	}
	return displaywidth.TruncateString(text, width, ellipsis)
}

// Wrap breaks printable text into lines that fit the screen, each with its newline. The first line
// starts with prefix, and the others with indent. A word that is too long for any line is left to
// the terminal, so that a URL or a path can still be copied.
func (s Screen) Wrap(prefix, indent, text string) string {
	return s.WrapAround(nil, prefix, indent, text)
}

var nonSpaces = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\S+`) })

// WrapAtSpaces is like Wrap, but does not end a line beside a wide character. It is for redlatch's own
// messages, in which Chinese text is a name or a path.
func (s Screen) WrapAtSpaces(prefix, indent, text string) string {
	return s.WrapAround(nonSpaces(), prefix, indent, text)
}

// WrapAround is like Wrap, but treats each match of unbreakable as one word.
func (s Screen) WrapAround(unbreakable *regexp.Regexp, prefix, indent, text string) string {
	if !s.Terminal {
		return prefix + text + "\n"
	}
	var b strings.Builder
	line := ""
	for _, word := range splitWords(text, unbreakable) {
		overflows := Width(prefix+line+strings.TrimRight(word, " ")) > s.Width
		if overflows && strings.TrimSpace(line) != "" {
			b.WriteString(strings.TrimRight(prefix+line, " ") + "\n")
			prefix = indent
			line = ""
		}
		line += word
	}
	return b.String() + strings.TrimRight(prefix+line, " ") + "\n"
}

// splitWords splits text wherever a line may end: after spaces, and beside a wide character, because
// Chinese has no spaces. Each word includes the spaces that follow it.
func splitWords(text string, unbreakable *regexp.Regexp) (words []string) {
	var matches [][]int
	if unbreakable != nil {
		matches = unbreakable.FindAllStringIndex(text, -1)
	}
	var start, offset int
	afterWord := false
	for characters := displaywidth.StringGraphemes(text); characters.Next(); {
		isSpace := characters.Value() == " "
		isWide := characters.Width() > 1
		startsWord := !isSpace && (afterWord || isWide)
		inMatch := slices.ContainsFunc(matches, func(match []int) bool { return match[0] < offset && offset < match[1] })
		if startsWord && !inMatch {
			words = append(words, text[start:offset])
			start = offset
		}
		afterWord = isSpace || isWide
		offset += len(characters.Value())
	}
	return append(words, text[start:])
}
