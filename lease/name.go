package lease

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

// MaxName is the longest name of a lock, in bytes.
const MaxName = 200

// unicode15 makes all releases accept the same names, whichever version of Unicode Go has. Caches
// and flock hash a name that is invalid, so two releases could otherwise use different locks.
var unicode15 = rangetable.Assigned("15.0.0")

// CheckName returns an error if name is not a valid lock name. A name is 1 to MaxName bytes of
// UTF-8 that is printable in Unicode 15.0, and is case-sensitive. "/" separates its segments, which
// must not be empty. It must not begin or end with a space.
func CheckName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("the lock name is empty; use 1 to %d bytes, for example orders/42", MaxName)
	case len(name) > MaxName:
		return fmt.Errorf("the lock name has %d bytes, but the limit is %d; use a hash of the long part", len(name), MaxName)
	case !utf8.ValidString(name):
		return fmt.Errorf("the lock name %q is not valid UTF-8 at byte %d; encode it, for example in hex", name, invalidAt(name))
	}
	for i, r := range name {
		if !isPrintable(r) {
			return fmt.Errorf("the lock name %q has the unprintable character %U at byte %d; remove or encode it", name, r, i)
		}
	}
	switch {
	case strings.HasPrefix(name, "/"), strings.HasSuffix(name, "/"), strings.Contains(name, "//"):
		return fmt.Errorf(`the lock name %q begins or ends with "/" or contains "//"; write a/b`, name)
	case strings.HasPrefix(name, " "), strings.HasSuffix(name, " "):
		return fmt.Errorf("the lock name %q begins or ends with a space; trim it", name)
	}
	return nil
}

func isPrintable(r rune) bool {
	return unicode.IsPrint(r) && (r <= unicode.MaxASCII || unicode.Is(unicode15, r))
}

func invalidAt(s string) int {
	for i, r := range s {
		if r == utf8.RuneError {
			if _, n := utf8.DecodeRuneInString(s[i:]); n == 1 {
				return i
			}
		}
	}
	return -1
}
