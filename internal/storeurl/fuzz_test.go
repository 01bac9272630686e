package storeurl

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// FuzzParse checks that printing a URL hides the password, and that Bare names the same store.
func FuzzParse(f *testing.F) {
	for _, raw := range []string{
		"", ":", "redis://", "redis://h", "redis://u:pw@[::1]:1/0?prefix=&ttl=1s", "rediss://u%40:p%2fw@h/1?tls_ca=x&password_file=y",
		"redis+unix:///s.sock?db=3", "file:/x/../y", "file://x", "mem:", "redlock://a,b,c", "redis://u:p@ss@h", "redis://u:p/w@h", "valkeys://h?skip_verify=1",
		"u:p@s/sword@tcp(h:1)/d?tls=true", "mysql://u:secret@unix(/s)/d", "u:secret@/d", "mysql+pymysql://u:secret@/d?unix_socket=/s&ssl_ca=x",
		"jdbc:mariadb://h/d?user=u&password=se@cret&useSsl=true", "mysql://u@//s/d",
	} {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		u, err := Parse(raw)
		if err != nil {
			return // TestErrorsOmitThePassword covers errors
		}
		if u.Inline() { // otherwise, Password could read any file
			password, err := u.Password()
			if err != nil {
				t.Fatalf("the password of %q cannot be read: %v", raw, err)
			}
			shown := fmt.Sprintf("%v %+v %#v", u, u, u)
			// Skip a password that could match by chance: one that is short or occurs elsewhere in
			// the URL.
			rest := Bare(raw) + u.User + u.Scheme + "xxxxx"
			if len(password) > 5 && !strings.Contains(rest, password) && !strings.Contains(url.PathEscape(u.User), password) && strings.Contains(shown, password) {
				t.Errorf("%q is shown as %q", raw, shown)
			}
		}
		bare, err := Parse(Bare(raw))
		if err != nil {
			t.Fatalf("%q is valid, but its bare form %q is not: %v", raw, Bare(raw), err)
		}
		if bare.Inline() || bare.Addr != u.Addr || bare.DB != u.DB || bare.User != u.User || bare.Dir != u.Dir || bare.Prefix != u.Prefix || bare.KeyTemplate != u.KeyTemplate ||
			bare.Kind != u.Kind || bare.Database != withoutKeyPassword(u.Database) || tlsSummary(bare) != tlsSummary(u) {
			t.Errorf("%q and its bare form %q name different stores", raw, Bare(raw))
		}
	})
}
