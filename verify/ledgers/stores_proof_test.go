//go:build unix && proof

package ledgers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A setup is a way to run the store of the locks.
type setup struct {
	name  string
	start func(*testing.T) store

	isRedis         bool // its store is replicated
	failsOverItself bool // so a long restart of its master is a short outage
}

var setups = []setup{
	{name: "address", start: startAddress, isRedis: true},
	{name: "sentinel", start: startSentinel, isRedis: true, failsOverItself: true},
	{name: "postgres", start: startPostgres},
}

type store interface {
	url() string

	// stop stops the server that has the locks. The returned function starts it with its data.
	stop() (startAgain func())
}

// A replicated store is a Redis master with one replica.
type replicated interface {
	store
	master() *servertest.RedisServer
	replica() *servertest.RedisServer

	// failOver swaps the servers' roles. It calls during while the failover is in progress.
	failOver(during func())

	// replace returns when the replica is the master, and the dead master has come back as its replica.
	replace(dead *servertest.RedisServer)
}

// detectionTime is how long a master is dead before it is replaced, as in the manual's sentinel.conf.
const detectionTime = 5 * time.Second

var persistent = servertest.RedisConfig{Args: []string{"--appendonly", "yes", "--repl-diskless-sync-delay", "0"}}

// reports ignores errors, because Sentinel closes connections when it changes a role.
func reports(s *servertest.RedisServer, status string) bool {
	info, _ := s.Do("INFO", "replication")
	return strings.Contains(fmt.Sprint(info), status)
}

func awaitReplication(t *testing.T, s replicated) {
	t.Helper()
	await(t, "the replica to be online", func() bool {
		return reports(s.master(), "state=online") && reports(s.replica(), "master_link_status:up")
	})
}

// An address leads to the master through a proxy, as on a hosted service.
type address struct {
	t                *testing.T
	proxy            *servertest.Link
	primary, standby *servertest.RedisServer
}

func startAddress(t *testing.T) store {
	a := &address{t: t, primary: servertest.Redis(t, persistent), standby: servertest.Redis(t, persistent)}
	a.proxy = servertest.NewLink(t, a.primary.Addr(), 0)
	a.attachReplica()
	return a
}

func (a *address) url() string                      { return "redis://" + a.proxy.Addr() }
func (a *address) master() *servertest.RedisServer  { return a.primary }
func (a *address) replica() *servertest.RedisServer { return a.standby }

func (a *address) attachReplica() {
	host, port, _ := strings.Cut(a.primary.Addr(), ":")
	servertest.MustDo(a.t, a.standby, "REPLICAOF", host, port)
	awaitReplication(a.t, a)
}

func (a *address) swap() {
	a.primary, a.standby = a.standby, a.primary
	a.proxy.Redirect(a.primary.Addr())
}

func (a *address) stop() func() {
	a.primary.Shutdown()
	return func() {
		a.primary.Restart()
		awaitReplication(a.t, a)
	}
}

func (a *address) failOver(during func()) {
	servertest.MustDo(a.t, a.primary, "FAILOVER")
	during()
	await(a.t, "the promotion", func() bool { return reports(a.standby, "role:master") })
	a.swap()
	awaitReplication(a.t, a)
}

func (a *address) replace(dead *servertest.RedisServer) {
	time.Sleep(detectionTime)
	servertest.MustDo(a.t, a.standby, "REPLICAOF", "NO", "ONE")
	a.swap()
	time.Sleep(detectionTime) // the new master works alone meanwhile
	dead.Restart()
	a.attachReplica()
}

type sentinel struct {
	t       *testing.T
	servers *servertest.Replicated
}

func startSentinel(t *testing.T) store {
	config := servertest.ReplicatedConfig{Replicas: 1, DownAfter: detectionTime, Redis: persistent}
	return &sentinel{t: t, servers: servertest.Sentinel(t, config)}
}

func (s *sentinel) url() string {
	return "redis+sentinel://" + strings.Join(s.servers.SentinelAddrs(), ",") + "/" + servertest.Service
}

func (s *sentinel) master() *servertest.RedisServer { return s.servers.Master() }

func (s *sentinel) replica() *servertest.RedisServer {
	if s.master() == s.servers.Nodes[0] {
		return s.servers.Nodes[1]
	}
	return s.servers.Nodes[0]
}

func (s *sentinel) stop() func() {
	master := s.master()
	master.Shutdown()
	return func() {
		master.Restart()
		awaitReplication(s.t, s)
	}
}

// The old master accepts writes until the Sentinels reconfigure it, about ten seconds later.
func (s *sentinel) failOver(during func()) {
	s.servers.FailOver()
	during()
	awaitReplication(s.t, s)
}

func (s *sentinel) replace(dead *servertest.RedisServer) {
	s.servers.Moved(dead)
	time.Sleep(detectionTime) // the new master works alone meanwhile
	dead.Restart()
	awaitReplication(s.t, s)
}

type postgres struct{ server *servertest.PostgresServer }

func startPostgres(t *testing.T) store { return postgres{server: servertest.Postgres(t)} }

func (p postgres) url() string { return p.server.URL() }

func (p postgres) stop() func() {
	p.server.Kill()
	return p.server.Restart
}
