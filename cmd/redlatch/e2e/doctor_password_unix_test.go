//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Redis quotes the arguments of an unknown command.
func TestDoctorDoesNotPrintThePassword(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--rename-command", "AUTH", "", "--rename-command", "HELLO", ""}})
	p := start(t, "redis://:hunter2@"+server.Addr(), "doctor")
	p.code()
	report := p.out.String()
	wantContains(t, report, "the server has no AUTH command")
	if strings.Contains(report, "hunter2") {
		t.Errorf("the report contains the password:\n%s", report)
	}
}
