//go:build unix && proof

package bursts

import (
	"strings"
	"testing"
	"time"

	_ "github.com/redlatch/redlatch/etcdstore/etcdurl"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	_ "github.com/redlatch/redlatch/mysqlstore/mysqlurl"
	_ "github.com/redlatch/redlatch/pgstore/pgurl"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	_ "github.com/redlatch/redlatch/zkstore/zkurl"
)

// A deployment is a running store.
type deployment struct {
	url       string // has the delay of setRoundTrip
	directURL string // has no delay

	links []*servertest.Link

	// These faults affect enough servers to cause an outage. They last until the test ends.
	crash, hang func()
}

func (d *deployment) setRoundTrip(roundTrip time.Duration) {
	for _, link := range d.links {
		link.SetLatency(roundTrip / 2)
	}
}

var deployments = map[string]func(*testing.T) *deployment{
	"redis":     func(t *testing.T) *deployment { return startRedis(t, "") },
	"plain":     func(t *testing.T) *deployment { return startRedis(t, "?plain=true") },
	"redlock":   startRedlock,
	"cluster":   startCluster,
	"postgres":  startPostgres,
	"mysql":     startMySQL,
	"etcd":      startEtcd,
	"zookeeper": startZooKeeper,
	"files":     startFiles,
}

// linked returns a deployment of one server, whose address is part of directURL.
func linked(t *testing.T, directURL, addr string, crash func()) *deployment {
	if !strings.Contains(directURL, addr) {
		t.Fatalf("the URL %s lacks the address %s", directURL, addr)
	}
	link := servertest.NewLink(t, addr, 0)
	return &deployment{
		url: strings.Replace(directURL, addr, link.Addr(), 1), directURL: directURL,
		links: []*servertest.Link{link}, crash: crash, hang: link.Block,
	}
}

func startRedis(t *testing.T, query string) *deployment {
	server := servertest.Redis(t, servertest.RedisConfig{})
	return linked(t, server.URL()+query, server.Addr(), server.Kill)
}

// startRedlock starts three servers. Its faults affect two of them.
func startRedlock(t *testing.T) *deployment {
	var servers []*servertest.RedisServer
	var links []*servertest.Link
	var direct, delayed []string
	for range 3 {
		server := servertest.Redis(t, servertest.RedisConfig{Remembers: true})
		link := servertest.NewLink(t, server.Addr(), 0)
		servers, links = append(servers, server), append(links, link)
		direct, delayed = append(direct, server.Addr()), append(delayed, link.Addr())
	}
	return &deployment{
		url: "redlock://" + strings.Join(delayed, ","), directURL: "redlock://" + strings.Join(direct, ","), links: links,
		crash: func() { servers[0].Kill(); servers[1].Kill() },
		hang:  func() { links[0].Block(); links[1].Block() },
	}
}

// startCluster starts three shards. Its faults affect one of them, and the others keep serving. It
// has no delay, because clients connect to the addresses that the nodes announce.
func startCluster(t *testing.T) *deployment {
	cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: patience})
	url := "redis+cluster://" + strings.Join(cluster.Addrs(), ",")
	return &deployment{url: url, directURL: url, crash: cluster.Nodes[1].Kill, hang: cluster.Nodes[1].Stop}
}

func startPostgres(t *testing.T) *deployment {
	server := servertest.Postgres(t)
	return linked(t, server.URL(), server.Addr(), server.Kill)
}

func startPostgresWithStandby(t *testing.T) *deployment {
	server := servertest.Postgres(t)
	server.Replica()
	server.Query("ALTER SYSTEM SET synchronous_standby_names = '*'")
	server.Query("SELECT pg_reload_conf()")
	servertest.Eventually(t, servertest.Patience, "a synchronous standby", func() bool {
		return server.Query("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"
	})
	return linked(t, server.URL(), server.Addr(), server.Kill)
}

func startMySQL(t *testing.T) *deployment {
	server := servertest.MySQL(t, servertest.MySQLConfig{})
	return linked(t, server.URL(), server.Addr(), server.Kill)
}

func startEtcd(t *testing.T) *deployment {
	member := servertest.Etcd(t, servertest.EtcdConfig{}).Members[0]
	return linked(t, "etcd://"+member.Addr(), member.Addr(), member.Kill)
}

func startZooKeeper(t *testing.T) *deployment {
	ensemble := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{})
	return linked(t, "zk://"+ensemble.Addr(0), ensemble.Addr(0), func() { ensemble.Kill(0) })
}

// startFiles returns a lock directory, which has no delay and no faults.
func startFiles(t *testing.T) *deployment {
	url := "file:" + t.TempDir()
	return &deployment{url: url, directURL: url}
}
