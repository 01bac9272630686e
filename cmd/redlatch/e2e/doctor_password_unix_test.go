//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Redis quotes the arguments of an unknown command. It truncates a long password, and the report
// escapes some characters, so the quoted text can differ from the password.
func TestDoctorDoesNotPrintThePassword(t *testing.T) {
	t.Parallel()
	// The login fails first, so one server can stand for a Sentinel and a Cluster node too.
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--rename-command", "AUTH", "", "--rename-command", "HELLO", ""}})
	urls := map[string]string{
		"server":   "redis://" + server.Addr() + "?password_file=",
		"sentinel": "redis+sentinel://" + server.Addr() + "/locks?sentinel_password_file=",
		"cluster":  "redis+cluster://" + server.Addr() + "?password_file=",
	}
	passwords := map[string]string{
		"plain":   "hunter2",
		"long":    strings.Repeat("hunter2", 40),
		"escaped": "hunter2\"\t' hunter2",
	}
	for topology, url := range urls {
		for kind, password := range passwords {
			t.Run(topology+"/"+kind, func(t *testing.T) {
				t.Parallel()
				file := filepath.Join(t.TempDir(), "password")
				if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
					t.Fatal(err)
				}
				for _, args := range [][]string{{"doctor"}, {"doctor", "--json"}} {
					p := start(t, url+file, args...)
					p.code()
					report := p.out.String()
					wantContains(t, report, "the server has no AUTH command")
					if strings.Contains(report, "hunter2") {
						t.Errorf("the report of %q contains the password:\n%s", args, report)
					}
				}
			})
		}
	}
}
