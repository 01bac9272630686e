package storeurl

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// FuzzParse: whatever is given, nothing of the password is said, and what was taken can be
// handed on without it.
func FuzzParse(f *testing.F) {
	for _, raw := range []string{
		"", ":", "redis://", "redis://h", "redis://u:pw@[::1]:1/0?prefix=&ttl=1s", "rediss://u%40:p%2fw@h/1?tls_ca=x&password_file=y",
		"redis+unix:///s.sock?db=3", "file:/x/../y", "file://x", "mem:", "redlock://a,b,c", "redis://u:p@ss@h", "redis://u:p/w@h", "valkeys://h?skip_verify=1",
	} {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		u, err := Parse(raw)
		if err != nil {
			return // that errors quote no part of a value is TestErrorsKeepTheSecret
		}
		password, err := u.Password()
		if u.Inline() {
			if err != nil {
				t.Fatalf("the password of %q cannot be read: %v", raw, err)
			}
			shown := fmt.Sprintf("%v %+v %#v", u, u, u)
			// A short one, or one that stands elsewhere in the URL too, would be found by chance.
			rest := Bare(raw) + u.User + u.Scheme + "xxxxx"
			if len(password) > 5 && !strings.Contains(rest, password) && !strings.Contains(url.PathEscape(u.User), password) && strings.Contains(shown, password) {
				t.Errorf("%q is shown as %q", raw, shown)
			}
		}
		bare, err := Parse(Bare(raw))
		if err != nil {
			t.Fatalf("%q is taken, and without its password it is not: %q: %v", raw, Bare(raw), err)
		}
		if bare.Inline() || bare.Addr != u.Addr || bare.DB != u.DB || bare.User != u.User || bare.Dir != u.Dir || bare.Prefix != u.Prefix || bare.KeyTemplate != u.KeyTemplate {
			t.Errorf("%q is another store without its password: %q", raw, Bare(raw))
		}
	})
}
