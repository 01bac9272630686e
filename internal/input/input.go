// Package input reads values as people and tools write them: Notepad begins a file with a
// byte-order mark, Windows ends lines with CR LF, an .env file leaves quotes around a value.
// Read literally, each of them would name another lock or another store.
package input

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const mark = "\ufeff" // a byte-order mark

// Value is a value without what surrounds it and is part of none: white space, line ends, a
// byte-order mark, and a pair of quotes.
func Value(s string) string {
	s = trim(s)
	if n := len(s); n > 1 && s[0] == s[n-1] && (s[0] == '"' || s[0] == '\'') {
		s = trim(s[1 : n-1])
	}
	return s
}

func trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || string(r) == mark })
}

// Secret returns a password without the line ending and blank lines that follow it. Spaces and
// quotes on the password's own line are part of the password.
func Secret(s string) string {
	s = strings.TrimPrefix(s, mark)
	end := len(strings.TrimRightFunc(s, unicode.IsSpace))
	if i := strings.IndexAny(s[end:], "\r\n"); i >= 0 {
		return s[:end+i]
	}
	return s
}

// CheckText refuses what is not UTF-8: UTF-16 without a byte-order mark has zero bytes.
func CheckText(path, text string) error {
	if strings.ContainsRune(text, 0) {
		return fmt.Errorf("%s has zero bytes in it; it may be UTF-16: save it as UTF-8", path)
	}
	line := 1
	for rest := text; rest != ""; {
		r, n := utf8.DecodeRuneInString(rest)
		switch {
		case r == utf8.RuneError && n == 1:
			return fmt.Errorf("%s: line %d is not UTF-8; it may be Latin-1 or Windows-1252: save it as UTF-8", path, line)
		case r == '\n':
			line++
		}
		rest = rest[n:]
	}
	return nil
}

// Control reports whether a value has a line end or another control character in it.
func Control(s string) bool { return strings.ContainsFunc(s, unicode.IsControl) }
