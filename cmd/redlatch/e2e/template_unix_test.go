//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestKeySharedWithAnotherProgram(t *testing.T) {
	t.Parallel()
	const template = "app:{name}:lock"
	server := servertest.Redis(t, servertest.RedisConfig{})
	store := server.URL()
	keyed := configured(t, `key_template = "`+template+`"`, urlVariable+"="+store)

	// The other program's lock is respected wherever the template is set.
	do(t, server, "SET app:job:lock theirs PX 60000")
	wantContains(t, start(t, store, "--key-template", template, "run", "job", "--", "true").want(codeHeld).err.String(), "theirs")
	start(t, store+"?key_template="+template, "run", "job", "--", "true").want(codeHeld)
	startEnv(t, keyed, "run", "job", "--", "true").want(codeHeld)
	startEnv(t, environ(urlVariable+"="+store, "REDLATCH_KEY_TEMPLATE="+template), "run", "job", "--", "true").want(codeHeld)
	start(t, store, "run", "job", "--", "true").want(0)

	// A nested redlatch uses the same keys regardless of the configuration.
	start(t, store, "--key-template", template, "run", "x", "--", binary, "run", "job", "--", "true").want(codeHeld)
	startEnv(t, keyed, "run", "x", "--", binary, "run", "job", "--", "true").want(codeHeld)

	// So does the keeper.
	do(t, server, "DEL app:job:lock")
	token := strings.TrimSpace(startEnv(t, keyed, "acquire", "--ttl", longTTL, "job").want(0).out.String())
	if value := do(t, server, "GET app:job:lock"); value != token {
		t.Errorf("the other program finds %v, want %q", value, token)
	}
	startEnv(t, keyed, "release", "job", token).want(0)
	if value := do(t, server, "GET app:job:lock"); value != nil {
		t.Errorf("after the release the other program finds %v", value)
	}
	wantContains(t, startEnv(t, keyed, "doctor", "--acl").want(0).out.String(), " ~app:* ")
}

// Redisson stores a lock in a hash. The error names Redisson and suggests a fix.
func TestRedissonLockConflict(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	do(t, server, "HSET lock:job 8f14e45f-ceea-467f-a1d2-0c5b6e7a9b3c:42 2")
	do(t, server, "PEXPIRE lock:job 60000")
	for _, args := range [][]string{{"run", "job", "--", "true"}, {"run", "-w", "1m", "job", "--", "true"}, {"acquire", "--ttl", longTTL, "job"}, {"who", "job"}} {
		p := start(t, server.URL(), args...).want(codeUsage)
		wantContains(t, p.err.String(), "the key lock:job belongs to another lock format: held by Redisson (thread 42 of client 8f14e45f-", ", reentrant 2) for another ", "another prefix")
	}
}

func TestKeyTemplatePrecedence(t *testing.T) {
	t.Parallel()
	// A global template does not apply to stores that override it in the URL or have no keys.
	conf := configured(t, `key_template = "app:{name}:lock"`)
	wantContains(t, startEnv(t, conf, "keys", "--store", "redis://h?prefix=x:", "job").want(0).out.String(), `"x:job"`)
	wantContains(t, startEnv(t, conf, "keys", "--store", "file:/x", "job").want(0).out.String(), "/x/")
	wantContains(t, startEnv(t, conf, "keys", "--store", "redis://h?prefix=x:", "--key-template", "{name}:y", "job").want(0).out.String(), `"job:y"`)
	for _, c := range []struct{ store, template, message string }{
		{"file:/x", "{name}", "Redis"},
		{"", "{name}", "Redis"},
		{"redis://h", "", "empty"},
		{"redis://h", "job", "share a key"},
		{"redis:/h", "{name}", "'//' is missing"},
	} {
		p := start(t, c.store, "keys", "--key-template", c.template, "job").want(codeUsage)
		wantContains(t, p.err.String(), c.message)
	}
	if value, origin := configValue(t, conf, "key_template", "--key-template", "{name}"); value != "{name}" || origin != "--key-template" {
		t.Errorf("template = %q from %q", value, origin)
	}
}
