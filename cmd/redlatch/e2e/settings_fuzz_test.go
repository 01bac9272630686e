//go:build unix

package e2e

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/cli"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// FuzzConfig checks that any file is either accepted or rejected with exit code 78 and a printable
// message that contains no password.
func FuzzConfig(f *testing.F) {
	for _, text := range []string{
		"", "store = \"redis://u:pa55word@h\"\n", "[defaults]\nttl = \"30s\"\ngrace = 1\nlabel = [\"a=b\"]\n", "[locks.\"nightly/*\"]\nhold_at_least = \"2m\"\n",
		"[profile.x]\nstore = 1\n", "[profile]\nx = 1\n", "locks = []\n", "[locks]\n\"[\" = {ttl = 1}\n", "[defaults]\n\"\\u001b[31m\" = 1\n", "require = \"\\u202e\"\n",
		"[defaults]\nttl = nan\nwait = -inf\n", "[defaults]\nttl = 1979-05-27\n", "namespace = \"a\\u0007\"\n", "[locks.\"\\u001b\"]\nttl = \"x\"\n", "store = redis://u:pa55word@h\n",
		"\x00", "\xff\xfe", "[defaults]\nttl = \"\\u202e\"\n", "[profile.\"\\u202e\"]\nttl = 1\n", "[profile]\n\"\\u202e\" = 1\n", "[locks.\"\\u202e[\"]\nttl = 1\n",
	} {
		f.Add(text)
	}
	home := f.TempDir()
	f.Setenv("XDG_CONFIG_HOME", filepath.Join(home, "none"))
	file := filepath.Join(home, "config.toml")
	f.Fuzz(func(t *testing.T, text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		a := cli.NewApp(io.Discard, io.Discard)
		a.ConfigFlag = file
		_, err := a.LoadSettings()
		if err == nil {
			if code := cli.Execute(cli.NewApp(io.Discard, io.Discard), []string{"config", "show", "--config", file, "nightly/x"}); code != 0 {
				t.Errorf("config show exited with %d for a valid file", code)
			}
			return
		}
		var refused *exit.Error
		if !errors.As(err, &refused) || refused.Code != codeConfig {
			t.Fatalf("error = %v, want a configuration error", err)
		}
		for _, said := range []string{refused.Message, refused.Hint} {
			if i := strings.IndexFunc(said, func(r rune) bool { return !unicode.IsPrint(r) }); i >= 0 {
				t.Errorf("message contains an unprintable character: %q", said)
			}
			if strings.Contains(said, "pa55word") {
				t.Errorf("message contains the password: %q", said)
			}
		}
	})
}
