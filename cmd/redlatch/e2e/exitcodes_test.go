//go:build unix

package e2e

import (
	"io"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
)

func TestManualListsEveryExitCode(t *testing.T) {
	t.Parallel()
	collect := func(codes map[string]bool, pattern, text string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			codes[m[1]] = true
		}
	}
	used, listed := map[string]bool{}, map[string]bool{}
	collect(used, `(?m)^\t\w+ += (\d+)`, contentsOf(t, "../internal/exit/exit.go"))
	for _, cmd := range cli.Root(cli.NewApp(io.Discard, io.Discard)).Commands() {
		collect(used, `(?m)(?:^ *|; )(\d+(?:\+n)?)(?:  |: )`, cmd.Annotations[help.ExitCodesKey])
	}
	collect(listed, `(?m)^\| (\d+(?:\+n)?) \| [^|]+ \| [^|]+ \|$`, contentsOf(t, "../../../docs/command/README.md"))
	if len(used) == 0 || !maps.Equal(used, listed) {
		t.Errorf("docs/command/README.md gives a cause and an action for %v, want %v", slices.Sorted(maps.Keys(listed)), slices.Sorted(maps.Keys(used)))
	}
}
