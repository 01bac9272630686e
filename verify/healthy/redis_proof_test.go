//go:build unix && proof

package healthy

import (
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// idleClient returns a client whose pool is left over from a burst of the application's work.
func idleClient(t *testing.T, addr string) *redis.Client {
	c := redis.NewClient(&redis.Options{Addr: addr, PoolSize: 40}) // the default with four CPUs
	t.Cleanup(func() { _ = c.Close() })
	for range 30 {
		conn := c.Conn()
		defer conn.Close()
		must(t, conn.Ping(t.Context()).Err())
	}
	return c
}

func openScripts(t *testing.T, c *redis.Client) driver.Store {
	s, err := redisstore.New(c, redisstore.Options{})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func openPlain(t *testing.T, c *redis.Client) driver.Store {
	s, err := redisstore.NewPlain(c, redisstore.Options{})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func tell(t *testing.T, s *servertest.RedisServer, args ...string) {
	_, err := s.Do(args...)
	must(t, err)
}

// redisDemoted is a planned failover behind one address. Open connections stay on the old master.
func redisDemoted(t *testing.T, open func(*testing.T, *redis.Client) driver.Store) deployment {
	old := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--repl-diskless-sync-delay", "0"}})
	host, port, _ := net.SplitHostPort(old.Addr())
	next := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--replicaof", host, port}})
	servertest.Eventually(t, servertest.Patience, "replication", func() bool {
		return strings.Contains(old.Info("replication")["slave0"], "state=online")
	})
	address := servertest.NewLink(t, old.Addr(), 0)
	return deployment{
		open: func() driver.Store { return open(t, idleClient(t, address.Addr())) },
		fail: func() {
			tell(t, old, "FAILOVER")
			servertest.Eventually(t, servertest.Patience, "the failover", func() bool {
				return old.Info("replication")["master_failover_state"] == "no-failover"
			})
			address.Switch(next.Addr())
		},
	}
}

func redisReplaced(t *testing.T) deployment {
	addr, replace := replaceable(t, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	return deployment{open: func() driver.Store { return openScripts(t, idleClient(t, addr)) }, fail: replace}
}

// redisProxyShard puts the even-numbered names on a shard that hangs.
func redisProxyShard(t *testing.T) deployment {
	proxy := relay.Start(t, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	onShard := regexp.MustCompile(`^(lock:)?(kept|released)[02468]$`).MatchString
	return deployment{
		open: func() driver.Store {
			c := redis.NewClient(&redis.Options{Addr: proxy.Addr()})
			t.Cleanup(func() { _ = c.Close() })
			return openScripts(t, c)
		},
		fail: func() {
			proxy.Stall(func(args []string) bool { return slices.ContainsFunc(args, onShard) })
		},
		unreachable: onShard,
	}
}

func sentinelHung(t *testing.T) deployment {
	servers := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Hour})
	url := "redis+sentinel://" + strings.Join(servers.SentinelAddrs(), ",") + "/" + servertest.Service + "?replicas=all"
	return deployment{
		open: func() driver.Store { return openURL(t, url) },
		fail: func() {
			servers.Sentinels[0].Stop()
			servers.Tell(servers.Nodes[0], "CLIENT", "KILL", "TYPE", "normal") // clients must find the master again
		},
	}
}

func clusterHung(t *testing.T) deployment {
	servers := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, Redis: servertest.RedisConfig{
		Args: []string{"--cluster-require-full-coverage", "no"},
	}, NodeTimeout: 5 * time.Second})
	hung := servers.Master("lock:kept0")
	return deployment{
		open:        func() driver.Store { return openURL(t, "redis+cluster://"+strings.Join(servers.Addrs(), ",")) },
		fail:        hung.Stop,
		unreachable: func(name string) bool { return servers.Master("lock:"+name) == hung },
	}
}

func redlockWith(t *testing.T, fault func(*servertest.RedisServer)) deployment {
	var urls []string
	var last *servertest.RedisServer
	for range 3 {
		last = servertest.Redis(t, servertest.RedisConfig{Remembers: true})
		urls = append(urls, last.URL())
	}
	return deployment{open: func() driver.Store { return openURL(t, strings.Join(urls, " ")) }, fail: func() { fault(last) }}
}

// demote returns a fault that makes a server the replica of another one.
func demote(t *testing.T) func(*servertest.RedisServer) {
	host, port, _ := net.SplitHostPort(servertest.Redis(t, servertest.RedisConfig{}).Addr())
	return func(s *servertest.RedisServer) { tell(t, s, "REPLICAOF", host, port) }
}
