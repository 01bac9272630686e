package doctorcmd

import (
	"io"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/pgstore"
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

func TestScriptInFixKeepsItsLines(t *testing.T) {
	c := console.New(io.Discard, io.Discard)
	script := "\n" + strings.TrimSpace(pgstore.Schema) + "\nGRANT SELECT ON redlatch_locks TO "
	findings := []checkup.Finding{{Check: "lock", Result: checkup.Fail, Fix: "run this SQL:" + script + "a\ab;"}}
	page := terminalPage(view.Screen{Terminal: true, Width: 40}, findings, c.Redact)
	if want := "fix: run this SQL:" + script + `a\ab;` + "\n"; !strings.HasSuffix(page, want) {
		t.Errorf("got\n%swant it to end with\n%s", page, want)
	}
}

func TestWrappingDividesNoChinesePath(t *testing.T) {
	c := console.New(io.Discard, io.Discard)
	const path = "/srv/对账/每日报表"
	findings := []checkup.Finding{{Check: "directory", Result: checkup.Fail, Reason: "cannot write to " + path}}
	if page := terminalPage(view.Screen{Terminal: true, Width: 32}, findings, c.Redact); !strings.Contains(page, path) {
		t.Errorf("the path is not whole:\n%s", page)
	}
}
