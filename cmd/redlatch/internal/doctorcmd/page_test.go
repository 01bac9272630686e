package doctorcmd

import (
	"io"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

func TestWrappingDividesNoCommandOrSecret(t *testing.T) {
	c := console.New(io.Discard, io.Discard)
	c.HidePassword("open sesame")
	for _, command := range []string{
		"ACL SETUSER app +publish +subscribe +unsubscribe",
		"CONFIG SET maxmemory-policy noeviction",
		"GRANT SELECT, INSERT, UPDATE, DELETE ON redlatch_locks",
		"etcdctl compact --physical 12",
		"redlatch doctor --acl",
	} {
		findings := []checkup.Finding{{Check: "x", Result: checkup.Fail, Reason: "rejects 'open sesame'", Fix: "first run " + command + "; then\a retry"}}
		for width := 1; width < 80; width++ {
			page := terminalPage(view.Screen{Terminal: true, Width: width}, findings, c.Redact)
			if !strings.Contains(page, command) || strings.Contains(page, "sesame") || strings.Contains(page, "\a") {
				t.Fatalf("in %d columns:\n%s", width, page)
			}
		}
	}
}
