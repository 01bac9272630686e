//go:build unix

package e2e

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/help"
)

// go test ./cmd/redlatch/e2e -run TestHelp -update regenerates the golden files.
var update = flag.Bool("update", false, "regenerate testdata/help")

func TestHelp(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"", "run", "flock", "acquire", "renew", "release", "hold", "who", "ls", "is-held", "wait", "break", "audit", "history", "pause", "resume", "keys", "serve", "doctor", "bench", "once", "elect", "resign", "agent", "config", "config show", "config path", "config init", "version", "completion", "man"} {
		args, file := []string{"--help"}, "redlatch"
		if command != "" {
			args, file = append(strings.Fields(command), "--help"), strings.ReplaceAll(command, " ", "-")
		}
		p := start(t, "", args...).want(0)
		if p.err.String() != "" {
			t.Errorf("%q printed %q on stderr", args, p.err.String())
		}
		path := filepath.Join("testdata", "help", file+".txt")
		if *update {
			if err := os.WriteFile(path, []byte(p.out.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if p.out.String() != string(want) {
			t.Errorf("help for %q differs from %s; run with -update and review the diff", command, path)
		}
		if command != "" {
			if got := start(t, "", append([]string{"help"}, strings.Fields(command)...)...).want(0).out.String(); got != p.out.String() {
				t.Errorf("redlatch help %s differs: %q", command, got)
			}
		}
	}
}

// A flag assigned to a heading that is not printed would be undocumented.
func TestTheHelpHasEveryFlag(t *testing.T) {
	t.Parallel()
	for _, cmd := range cli.Root(cli.NewApp(io.Discard, io.Discard)).Commands() {
		page := help.Page(cmd)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" && !strings.Contains(page, "--"+f.Name+" ") && !strings.Contains(page, "--"+f.Name+"\n") {
				t.Errorf("%s --help does not have --%s", cmd.CommandPath(), f.Name)
			}
		})
	}
}
