package flock

import (
	"strings"
	"testing"
)

func TestNameDoesNotDependOnUnicodeVersion(t *testing.T) {
	for _, c := range []struct {
		version, character string
		wantInName         bool
	}{
		{"15.0", "\U0001FAE8", true},
		{"15.1", "\U0002EBF0", false},
		{"16.0", "\U0001FAE9", false},
		{"17.0", "\U0001FAEA", false},
	} {
		name, err := Name("/no-such-directory/" + c.character)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(name, c.character); got != c.wantInName {
			t.Errorf("Unicode %s: name %+q contains the character: %t, want %t", c.version, name, got, c.wantInName)
		}
	}
}
