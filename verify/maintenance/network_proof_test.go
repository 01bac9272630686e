//go:build unix && proof

package maintenance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A server starts a store with one server, and returns its URL and the address in that URL.
type server func(*testing.T) (url, addr string)

func oneRedis(t *testing.T) (url, addr string) {
	s := servertest.Redis(t, durableRedis)
	return s.URL(), s.Addr()
}

func onePostgres(t *testing.T) (url, addr string) {
	s := servertest.Postgres(t)
	return s.URL(), s.Addr()
}

func oneMySQL(t *testing.T) (url, addr string) {
	s := servertest.MySQL(t, servertest.MySQLConfig{})
	return s.URL(), s.Addr()
}

func oneEtcd(t *testing.T) (url, addr string) {
	addr = newEtcd(t, 1).Addrs()[0]
	return storeURL("etcd", addr), addr
}

func oneZooKeeper(t *testing.T) (url, addr string) {
	addr = servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0)
	return storeURL("zk", addr), addr
}

// addFallbackWaiters adds waiters that would run beside their holder if they fell back at once.
func (w *workload) addFallbackWaiters() {
	w.patientWaiters = append(w.patientWaiters,
		w.startWaiter(w.url, heldLock, "--on-unavailable", "local"),
		w.startWaiter(w.url, heldLock, "--on-unavailable", "run", "--retry-start", "0"))
}

func haproxyRestart(start server) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		url, addr := start(t)
		proxy := servertest.HAProxy(t, "", addr)
		w.directURL = url
		w.start(strings.Replace(url, addr, proxy.Addr(), 1))
		w.addFallbackWaiters()
		w.wantFinding(w.url, "address", "ok")
		proxy.Kill()
		w.probeFor(2 * time.Second)
		proxy.Restart()
	}
}

func silentDrop(start server) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		url, addr := start(t)
		nat := servertest.NewLink(t, addr, 0)
		w.start(strings.Replace(url, addr, nat.Addr(), 1))
		w.addFallbackWaiters()
		nat.DropSilently()
		w.probe()
	}
}

// awaitHealthCheck waits until HAProxy reports a change of a server's state, such as "s0 is UP".
func awaitHealthCheck(t *testing.T, proxy *servertest.HAProxyServer, change string) {
	t.Helper()
	await(t, "HAProxy to report that "+change, func() bool { return strings.Contains(proxy.Log(), "store/"+change) })
}

const checkRole = `balance roundrobin
default-server check inter 500ms rise 1 fall 1
option tcp-check
tcp-check send INFO\ replication\r\n
tcp-check expect string role:master`

// redisTwoMastersBehindHAProxy lets a crashed master return before it is demoted. The manual says
// that the parameter replicas prevents a second holder.
func redisTwoMastersBehindHAProxy(t *testing.T, w *workload) {
	old, next := servertest.Redis(t, durableRedis), servertest.Redis(t, durableRedis)
	replicate(t, next, old)
	proxy := servertest.HAProxy(t, checkRole, old.Addr(), next.Addr())
	awaitHealthCheck(t, proxy, "s1 is DOWN")
	w.start(storeURL("redis", proxy.Addr()) + oneReplica)
	old.Kill()
	awaitHealthCheck(t, proxy, "s0 is DOWN")
	do(t, next, "REPLICAOF NO ONE")
	awaitHealthCheck(t, proxy, "s1 is UP")
	old.Restart()
	awaitHealthCheck(t, proxy, "s0 is UP")
	for range 4 { // some reach each master
		w.probes = append(w.probes, w.startJob("a job between two masters", w.url, "split", beginScript+"sleep 2", "run"))
	}
	w.probeFor(shortOutage)
	replicate(t, old, next)
}

const checkHealth = `balance roundrobin
default-server check inter 1s fall 2
option httpchk GET /health`

// etcdHungFollowerBehindHAProxy leaves a third of the clients connected to a member that hangs.
func etcdHungFollowerBehindHAProxy(t *testing.T, w *workload) {
	c := newEtcd(t, 3)
	proxy := servertest.HAProxy(t, checkHealth, c.Addrs()...)
	w.start(storeURL("etcd", proxy.Addr()))
	w.addFallbackWaiters()
	w.wantFinding(w.url, "address", "ok")
	follower := c.Follower()
	follower.Pause()
	defer follower.Resume()
	w.probe()
	awaitHealthCheck(t, proxy, fmt.Sprintf("s%d is DOWN", slices.Index(c.Addrs(), follower.Addr())))
	w.outlastLeases()
}
