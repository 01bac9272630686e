package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// These tests follow the manual's setups for Redis. Only addresses and paths differ from the pages.

const redisPage = "docs/stores/redis.md"

// printedRedisConfig returns a server's configuration with the page's lines of redis.conf. They are
// passed as flags, because the test server's own flags override its file.
func printedRedisConfig(t *testing.T) servertest.RedisConfig {
	var config servertest.RedisConfig
	for line := range strings.Lines(manualBlock(t, redisPage, "maxmemory-policy")) {
		config.Args = append(config.Args, strings.Fields("--"+line)...)
	}
	return config
}

// printedRedisURL returns the page's URL that contains the given hosts, with addrs in their place.
// It creates the URL's user on each server, with the permissions that doctor prints.
func printedRedisURL(t *testing.T, page, hosts string, addrs []string, servers ...*servertest.RedisServer) string {
	t.Helper()
	const password = "locker-secret"
	block := manualBlock(t, page, "REDLATCH_URL='"+hosts)
	url := regexp.MustCompile(`REDLATCH_URL='(.*)'`).FindStringSubmatch(block)[1]
	login, _, _ := strings.Cut(hosts, "@")
	url = strings.NewReplacer(
		hosts, login+"@"+strings.Join(addrs, ","),
		"/run/secrets/redis", fileWith(t, password),
	).Replace(url)
	acl := start(t, url, "doctor", "--acl").want(0).out.String()
	for _, server := range servers {
		servertest.MustDo(t, server, strings.Fields(strings.Replace(acl, "PASSWORD", password, 1))...)
	}
	return url
}

// wantWorkingSetup verifies that no check of doctor fails, that the given checks are ok, and that a
// job runs and is recorded.
func wantWorkingSetup(t *testing.T, url string, checks ...string) {
	t.Helper()
	for _, check := range checks {
		waitForCheck(t, url, check, "ok")
	}
	doctor(t, url, "--watch", "0.1").want(0)
	start(t, url, "once", "--every", "1h", "--history", "report", "--", "true").want(0)
	start(t, url, "history", "report").want(0)
}

func TestPrintedRedisSetupPassesDoctor(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, printedRedisConfig(t))
	url := printedRedisURL(t, redisPage, "redis://locker@redis-1:6379", []string{server.Addr()}, server)
	wantWorkingSetup(t, url, "maxmemory-policy", "rights")

	// Only an administrator may read appendfsync.
	waitForCheck(t, url, "persistence", "unknown")
	waitForCheck(t, server.URL(), "persistence", "ok")
}
