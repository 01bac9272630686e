//go:build linux && proof

package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const replicatedRedisPage = "docs/stores/redis-replicated.md"

func TestPrintedSentinelSetupPassesDoctor(t *testing.T) {
	t.Parallel()
	const setting = "sentinel down-after-milliseconds locks "
	_, milliseconds, _ := strings.Cut(manualBlock(t, replicatedRedisPage, setting), setting)
	downAfter, err := time.ParseDuration(strings.TrimSpace(milliseconds) + "ms")
	if err != nil {
		t.Fatal(err)
	}
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: downAfter, Redis: printedRedisConfig(t)})
	url := printedRedisURL(t, replicatedRedisPage, "redis+sentinel://locker@s1,s2,s3", r.SentinelAddrs(), r.Nodes...)
	wantWorkingSetup(t, url, "maxmemory-policy", "rights", "sentinels", "fail-over", "strict")
}

func TestPrintedClusterSetupPassesDoctor(t *testing.T) {
	t.Parallel()
	const defaultNodeTimeout = 15 * time.Second
	c := servertest.Cluster(t, servertest.ClusterConfig{NodeTimeout: defaultNodeTimeout, Redis: printedRedisConfig(t)})
	url := printedRedisURL(t, replicatedRedisPage, "redis+cluster://locker@h1,h2,h3", c.Addrs(), c.Nodes...)
	wantWorkingSetup(t, url, "strict")

	// Only an administrator may read the cluster's state and timeout.
	advice := regexp.MustCompile("add `&(ttl=\\w+)`").FindStringSubmatch(contentsOf(t, "../../../"+replicatedRedisPage))
	if advice == nil {
		t.Fatalf("%s does not give the TTL for a Cluster", replicatedRedisPage)
	}
	administrator := "redis+cluster://" + c.Nodes[0].Addr() + "?" + advice[1]
	waitForCheck(t, administrator, "cluster", "ok")
	waitForCheck(t, administrator, "fail-over", "ok")
}

func TestPrintedPrimaryAddressPassesDoctor(t *testing.T) {
	t.Parallel()
	r := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, DownAfter: time.Hour, Redis: printedRedisConfig(t)})
	url := printedRedisURL(t, replicatedRedisPage, "redis://locker@redis-primary:6379", []string{r.Master().Addr()}, r.Nodes...)
	wantWorkingSetup(t, url, "maxmemory-policy", "rights", "replicas")
}

func TestPrintedRedlockSetupPassesDoctor(t *testing.T) {
	t.Parallel()
	var servers []*servertest.RedisServer
	var addrs []string
	for range 3 {
		server := servertest.Redis(t, printedRedisConfig(t))
		servers, addrs = append(servers, server), append(addrs, server.Addr())
	}
	url := printedRedisURL(t, replicatedRedisPage, "redlock://locker@h1,h2,h3", addrs, servers...)
	servertest.Eventually(t, time.Minute+servertest.Patience, "the servers' first minute is over", func() bool {
		return allOlderThan(t, servers, time.Minute)
	})
	wantWorkingSetup(t, url)
}

func allOlderThan(t *testing.T, servers []*servertest.RedisServer, age time.Duration) bool {
	for _, server := range servers {
		uptime, err := time.ParseDuration(server.Info("server")["uptime_in_seconds"] + "s")
		if err != nil {
			t.Fatal(err)
		}
		if uptime <= age {
			return false
		}
	}
	return true
}
