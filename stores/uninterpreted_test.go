package stores_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/stores"
)

func TestUnexpandedVariableInURLIsReported(t *testing.T) {
	for name, want := range map[string]int{"${APP}": 1, "shop": 0} {
		t.Setenv("LOCKS", "file:"+filepath.Join(t.TempDir(), name))
		var warnings []string
		store, err := stores.Open(t.Context(), "env:LOCKS", stores.Options{OnWarning: func(message string) { warnings = append(warnings, message) }})
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(strings.Join(warnings, "\n"), "unexpanded variable"); got != want {
			t.Errorf("%s: warnings = %q, want %d", name, warnings, want)
		}
	}
}
