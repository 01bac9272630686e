//go:build unix

package profile

import (
	"crypto/tls"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// Redis is a primary with an append-only file and one replica that must acknowledge every lock.
// The user has the ACL that "redlatch doctor --acl" prints.
type Redis struct {
	t           testing.TB
	primary     *servertest.RedisServer
	replication *servertest.Link
}

var redisOptions = redisstore.Options{Prefix: "team:locks:", Replicas: 1}

// Start implements [Profile].
func (p *Redis) Start(t testing.TB) []Endpoint {
	t.Helper()
	certs := writeCerts(t)
	p.t = t
	p.primary = servertest.Redis(t, servertest.RedisConfig{
		Password: adminPassword, ExtraTLS: &certs, Remembers: true,
		Lines: []string{redisUser(t), "repl-diskless-sync-delay 0"},
	})
	p.replication = servertest.NewLink(t, p.primary.Addr(), latency)
	servertest.Redis(t, servertest.RedisConfig{
		Password: adminPassword,
		Args:     []string{"--masterauth", adminPassword, "--replicaof", "127.0.0.1", strconv.Itoa(p.replication.Port())},
	})
	p.awaitReplica()
	return []Endpoint{{
		Name: "redis", Scheme: "rediss", Hosts: []string{p.primary.TLSAddr()}, CA: certs.CA,
		Query: url.Values{"tls_ca": {certs.CA}, "prefix": {redisOptions.Prefix}, "replicas": {strconv.Itoa(redisOptions.Replicas)}},
	}}
}

// redisUser returns the configuration line that defines the user.
func redisUser(t testing.TB) string {
	t.Helper()
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: t.TempDir()}) // Rights does not connect
	defer client.Close()
	store, err := redisstore.New(client, redisOptions)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	rules := []string{"user", user, "on", ">" + password}
	for _, right := range store.Rights() {
		rules = append(rules, right.Rule)
	}
	return strings.Join(rules, " ")
}

// awaitReplica waits until the replica acknowledges a write, which can be a second after it is online.
func (p *Redis) awaitReplica() {
	admin := redis.NewClient(&redis.Options{
		Addr: p.primary.Addr(), Password: adminPassword,
		PoolSize:    1,                   // WAIT covers the writes of its own connection
		ReadTimeout: servertest.Patience, // after a restart, the server is busy with TLS handshakes
	})
	defer admin.Close()
	ctx := p.t.Context()
	servertest.Eventually(p.t, 3*servertest.Patience, "the replica", func() bool {
		return strings.Contains(admin.Info(ctx, "replication").Val(), "state=online") &&
			admin.Incr(ctx, "probe").Err() == nil && admin.Wait(ctx, 1, 20*latency).Val() == 1
	})
}

// Faults implements [Profile].
func (p *Redis) Faults() []Fault {
	return []Fault{
		{"isolate", "the replica is partitioned from the primary", func() func() {
			p.replication.Block()
			return func() { p.replication.Unblock(); p.awaitReplica() }
		}},
		{"freeze", "the primary is paused (SIGSTOP)", func() func() {
			p.primary.Stop()
			return p.primary.Continue
		}},
		{"restart", "the primary is killed and restarts with its data", func() func() {
			p.primary.Kill()
			return func() { p.primary.Restart(); p.awaitReplica() }
		}},
	}
}

func connectRedis(e Endpoint, config *tls.Config) *Client {
	client := redis.NewClient(&redis.Options{Addr: e.Hosts[0], Username: user, Password: password, TLSConfig: config})
	return &Client{
		NewStore: func() (driver.Store, error) { return redisstore.New(client, redisOptions) },
		Close:    client.Close,
		Redis:    client,
	}
}
