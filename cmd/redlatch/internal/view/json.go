// Package view formats locks as text and JSON. It prints nothing.
package view

import (
	"encoding/json"
	"strings"
	"time"
)

func JSON(doc any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(doc); err != nil {
		panic(err) // our own types always encode
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Time is a time as JSON has it here: RFC 3339 in UTC, to the millisecond.
type Time struct{ time.Time }

func (s Time) MarshalJSON() ([]byte, error) {
	return []byte(s.UTC().Format(`"2006-01-02T15:04:05.000Z"`)), nil
}

// OptionalTime is the stamp of a time, nil if it is not known.
func OptionalTime(t time.Time) *Time {
	if t.IsZero() {
		return nil
	}
	return &Time{t}
}

// Optional is a value for programs, nil if it is the zero one, which stands for what is not known.
func Optional[T comparable](v T) *T {
	var none T
	if v == none {
		return nil
	}
	return &v
}
