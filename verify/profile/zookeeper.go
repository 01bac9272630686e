//go:build unix

package profile

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/url"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/zkstore"
)

// ZooKeeper is an ensemble of three servers. The root node is read-only, and the user owns one
// node below it. Only maxSessionTimeout exceeds its default, because the conformance suite and the
// linearizability check need leases that do not expire during a test.
type ZooKeeper struct {
	ensemble *servertest.ZooKeeperEnsemble
}

const (
	zooKeeperHome = "/team"
	ZooKeeperTick = 2 * time.Second // the servers' default tickTime
)

// Start implements [Profile].
func (p *ZooKeeper) Start(t testing.TB) []Endpoint {
	t.Helper()
	certs := writeCerts(t)
	p.ensemble = servertest.ZooKeeper(t, servertest.ZooKeeperConfig{
		Servers: 3, Latency: latency, TLS: &certs, DefaultLimits: true, MaxSession: 3 * time.Hour,
	})
	restrictZooKeeper(t, p.ensemble.Addrs())
	return []Endpoint{{
		Name: "zookeeper", Scheme: "zks", Hosts: p.ensemble.TLSAddrs(), CA: certs.CA,
		Path: zooKeeperHome + "/locks", Query: url.Values{"tls_ca": {certs.CA}},
	}}
}

// restrictZooKeeper creates the user's node and makes the root read-only.
func restrictZooKeeper(t testing.TB, addrs []string) {
	t.Helper()
	admin, _, err := zk.Connect(addrs, servertest.Patience, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	servertest.Eventually(t, servertest.Patience, "the user's node", func() bool {
		_, err := admin.Create(zooKeeperHome, nil, 0, zk.DigestACL(zk.PermAll, user, password))
		return errors.Is(err, zk.ErrNodeExists)
	})
	servertest.Eventually(t, servertest.Patience, "a read-only root node", func() bool {
		_, err := admin.SetACL("/", zk.WorldACL(zk.PermRead), -1)
		return errors.Is(err, zk.ErrNoAuth)
	})
}

// Faults implements [Profile].
func (p *ZooKeeper) Faults() []Fault {
	isolate := func(i int) func() {
		p.ensemble.Isolate(i)
		return func() { p.ensemble.Rejoin(i) }
	}
	return []Fault{
		{"isolate", "a follower is partitioned from its peers, but not from clients", func() func() {
			return isolate(p.follower())
		}},
		{"isolate-leader", "the leader is partitioned from its peers, but not from clients", func() func() {
			return isolate(p.ensemble.Leader())
		}},
		{"freeze", "the leader is paused (SIGSTOP)", func() func() {
			i := p.ensemble.Leader()
			p.ensemble.Freeze(i)
			return func() { p.ensemble.Thaw(i) }
		}},
		{"restart", "the leader is killed and restarts with its data", func() func() {
			i := p.ensemble.Leader()
			p.ensemble.Kill(i)
			return func() { p.ensemble.Restart(i) }
		}},
	}
}

func (p *ZooKeeper) follower() int { return (p.ensemble.Leader() + 1) % len(p.ensemble.Addrs()) }

func connectZooKeeper(e Endpoint, config *tls.Config, maxTTL time.Duration) *Client {
	options := zkstore.Options{
		Root: e.Path, User: user, Password: password, TLS: config,
		Session: max(maxTTL, time.Second) + 2*ZooKeeperTick,
	}
	return &Client{
		NewStore: func() (driver.Store, error) { return zkstore.New(e.Hosts, options) },
		Close:    func() error { return nil }, // each store has its own connection
	}
}
