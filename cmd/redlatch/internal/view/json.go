// Package view formats locks as text and JSON. It prints nothing.
package view

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"
)

// JSON encodes doc as one line that is safe to print on a terminal.
func JSON(doc any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(doc); err != nil {
		panic(err) // our own types always encode
	}
	return escapeControls(strings.TrimSuffix(b.String(), "\n"))
}

// escapeControls escapes the control characters and direction marks that JSON allows in a string.
func escapeControls(encoded string) string {
	var b strings.Builder
	b.Grow(len(encoded))
	for _, r := range encoded {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// Time encodes as RFC 3339 in UTC, with millisecond precision.
type Time struct{ time.Time }

func (s Time) MarshalJSON() ([]byte, error) {
	return []byte(s.UTC().Format(`"2006-01-02T15:04:05.000Z"`)), nil
}

// OptionalTime returns nil for the zero time.
func OptionalTime(t time.Time) *Time {
	if t.IsZero() {
		return nil
	}
	return &Time{t}
}

// Optional returns nil for the zero value, so that an unknown value encodes as null.
func Optional[T comparable](v T) *T {
	var none T
	if v == none {
		return nil
	}
	return &v
}
