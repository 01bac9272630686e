//go:build unix

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flock"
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

func newRoot() *cobra.Command { return cli.Root(cli.NewApp(io.Discard, io.Discard)) }

// withDescendants returns cmd and the commands below it that are not hidden.
func withDescendants(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, c := range cmd.Commands() {
		if !c.Hidden {
			all = append(all, withDescendants(c)...)
		}
	}
	return all
}

// A flag without a group, or in a group that is not printed, would be undocumented.
func TestHelpListsEveryFlagOnce(t *testing.T) {
	t.Parallel()
	for _, cmd := range withDescendants(newRoot()) {
		page, _, _ := strings.Cut(help.Page(cmd), "\nDetails:\n")
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			n := len(regexp.MustCompile(`(?m)^  (-\w,|   ) --`+f.Name+` `).FindAllString(page, -1))
			if !f.Hidden && n != 1 {
				t.Errorf("%s --help lists --%s %d times", cmd.CommandPath(), f.Name, n)
			}
		})
	}
}

func TestHelpListsEveryCommandUnderOneTask(t *testing.T) {
	t.Parallel()
	root := newRoot()
	page := help.Page(root)
	for _, cmd := range root.Commands() {
		if n := strings.Count(page, fmt.Sprintf("\n  %-12s %s\n", cmd.Name(), cmd.Short)); !cmd.Hidden && n != 1 {
			t.Errorf("redlatch --help lists %s %d times; see tasks in package help", cmd.Name(), n)
		}
	}
}

func TestHelpOpensWithSummaryAndExample(t *testing.T) {
	t.Parallel()
	for _, cmd := range withDescendants(newRoot()) {
		opening := regexp.MustCompile(`^.+\n\n(.+\n){1,2}\nExamples:\n(  #.+\n)?  .*` + cmd.CommandPath())
		if page := help.Page(cmd); !opening.MatchString(page) {
			t.Errorf("%s --help does not open with one or two lines and an example:\n%s", cmd.CommandPath(), page)
		}
	}
}

func TestHelpFitsIn80Columns(t *testing.T) {
	t.Parallel()
	// A crontab has no continuation lines.
	const crontabExample = "  redlatch once --schedule '0 2 * * *' --tz Europe/Berlin nightly/report -- ./report.sh"
	pages := make(map[string]string)
	for _, cmd := range withDescendants(newRoot()) {
		pages[cmd.CommandPath()] = help.Page(cmd)
	}
	for _, topic := range help.Topics {
		pages[topic.Name] = topic.Page()
	}
	for name, page := range pages {
		for line := range strings.SplitSeq(page, "\n") {
			if len(line) > 80 && line != crontabExample {
				t.Errorf("the help for %s has a line of %d columns: %q", name, len(line), line)
			}
		}
	}
}

func TestHelpExamplesParse(t *testing.T) {
	t.Parallel()
	var (
		word    = regexp.MustCompile(`'[^']*'|"[^"]*"|[^\s'"|&;<>()]+`)
		call    = regexp.MustCompile(`redlatch((?: (?:` + word.String() + `))+)`)
		comment = regexp.MustCompile(`(?m)(^| +)# .*`)

		continuation = regexp.MustCompile(` \\\n +`)
	)
	for _, cmd := range withDescendants(newRoot()) {
		if out, err := exec.Command("bash", "-n", "-c", cmd.Example).CombinedOutput(); err != nil {
			t.Errorf("the examples of %s are not valid shell: %v: %s", cmd.CommandPath(), err, out)
		}
		joined := continuation.ReplaceAllString(cmd.Example, " ")
		for line := range strings.Lines(strings.TrimSpace(comment.ReplaceAllString(joined, ""))) {
			calls := call.FindAllStringSubmatch(line, -1)
			if len(calls) == 0 && line != "\n" {
				t.Errorf("%s: %q does not run redlatch", cmd.CommandPath(), line)
			}
			for _, m := range calls {
				args := word.FindAllString(m[1], -1)
				for i := range args {
					args[i] = strings.Trim(args[i], `'"`)
					if args[i] == "$$" {
						args[i] = "1234"
					}
				}
				if err := parseCommandLine(args); err != nil {
					t.Errorf("%s: %s: %v", cmd.CommandPath(), m[0], err)
				}
			}
		}
	}
}

// parseCommandLine checks the command, flags and arguments of a command line without running it.
func parseCommandLine(args []string) error {
	root := newRoot()
	root.InitDefaultHelpCmd()
	cmd, args, err := root.Find(args)
	switch {
	case err != nil:
		return err
	case !cmd.HasParent():
		return errors.New("unknown command")
	case cmd.Name() == "flock":
		o := flock.NewOptions()
		if args, err = o.Parse(args); err != nil {
			return err
		}
		if args, err = o.RunArgs(args); err != nil {
			return err
		}
		return parseCommandLine(args)
	}
	if err := cmd.ParseFlags(args); err != nil {
		return err
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}
