package storeurl

import (
	"fmt"
	"strings"
	"testing"
)

func TestSpellingsOfRedisPy(t *testing.T) {
	for theirs, ours := range map[string]string{
		"redis://h//":                        "redis://h/0",
		"redis://:pw@h:6380//?prefix=a":      "redis://:pw@h:6380/0?prefix=a",
		"redis://h/1/":                       "redis://h/1",
		"redis://h//1":                       "redis://h/1",
		"redis+sentinel://s/main/1/":         "redis+sentinel://s/main/1",
		"redis://h/0?socket_read_size=65536": "redis://h/0",

		"redis://h/1?client_class=django_redis.client.DefaultClient": "redis://h/1", // django-environ
		"redis://h/1?CLIENT_CLASS=django_redis.client.HerdClient":    "redis://h/1",

		"rediss://h?ssl_cert_reqs=none&ssl_check_hostname=false":      "rediss://h?skip_verify=true",
		"rediss://h?ssl_check_hostname=No&ssl_cert_reqs=CERT_NONE":    "rediss://h?skip_verify=true",
		"rediss://h?ssl_cert_reqs=required&ssl_check_hostname=True":   "rediss://h",
		"rediss://h?ssl_check_hostname=yes&ssl_ca_certs=/etc/ca.cert": "rediss://h?tls_ca=/etc/ca.cert",
	} {
		want, err := Parse(ours)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Parse(theirs); err != nil || fmt.Sprintf("%+v", plain(got)) != fmt.Sprintf("%+v", plain(want)) {
			t.Errorf("Parse(%q) = %+v, %v; want %+v", theirs, plain(got), err, plain(want))
		}
	}
}

func TestAmbiguousSpellingsOfRedisPyAreRejected(t *testing.T) {
	for in, want := range map[string]string{
		"redis://h/1/2/": "database", // redis-py reads 12
		"rediss://h?ssl_ca_certs=/ca&ssl_check_hostname=false":   "skip_verify=true",
		"rediss://h?ssl_cert_reqs=none&ssl_check_hostname=true":  "skip_verify=true",
		"rediss://h?ssl_cert_reqs=none&ssl_check_hostname=maybe": "true or false",
		"redis://h?ssl_check_hostname=true":                      "does not use TLS",
	} {
		if _, err := Parse(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q): %v, want %q in it", in, err, want)
		}
	}
}

func TestSocketOfCelery(t *testing.T) {
	for in, want := range map[string]string{
		"redis+socket:///run/redis.sock":                         "redis+socket:///run/redis.sock?db=0",
		"redis+socket://:s3cret@/run/redis.sock?virtual_host=12": "redis+socket://:xxxxx@/run/redis.sock?db=12",
	} {
		if u, err := Parse(in); err != nil || !u.Socket || u.Addr != "/run/redis.sock" || u.Redacted() != want {
			t.Errorf("Parse(%q) = %s, %v; want %s", in, u.Redacted(), err, want)
		}
	}
	for _, in := range []string{"redis+socket://run/redis.sock", "redis+socket:///s?db=1&virtual_host=2", "redis+socket:///s?virtual_host=x"} {
		if _, err := Parse(in); err == nil {
			t.Errorf("Parse(%q) succeeded", in)
		}
	}
}
