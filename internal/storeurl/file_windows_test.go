package storeurl

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestWindowsFileURLs(t *testing.T) {
	for _, raw := range []string{
		`file:C:/my locks`, `file:C:\my locks`, `file:/C:/my locks`, `file://C:/my locks`, `file://C:\my locks`,
		`file:///C:/my locks/`, `file:///C:\my locks`, `file:C:\my locks?others_may_write=true`,
	} {
		if u, err := Parse(raw); err != nil || filepath.Clean(u.Dir) != `C:\my locks` {
			t.Errorf("Parse(%q) = %q, %v", raw, u.Dir, err)
		}
	}
	for raw, want := range map[string]string{
		`C:\locks`:              "file:C:/DIR",
		`file:/locks`:           "drive letter",
		`file:/`:                "drive letter",
		`file:///C:locks`:       "drive letter",
		`file:\locks`:           "relative",
		`file:C:locks`:          "relative",
		`file://server/share`:   "remote hosts",
		`file:\\server\share`:   "local drive",
		`file:////server/share`: "local drive",
		`file:C:\locks"`:        "must not contain",
		`file:///C:/my%20locks`: "percent-decoded",
	} {
		if _, err := Parse(raw); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, want an error with %q", raw, err, want)
		}
	}
}
