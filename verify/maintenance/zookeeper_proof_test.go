//go:build unix && proof

package maintenance

import (
	"errors"
	"fmt"
	"io"
	"log"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const observer = 3 // the index of the observer, after three voters

func newObservedEnsemble(t *testing.T, lines ...string) *servertest.ZooKeeperEnsemble {
	z := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{Servers: 4, Observers: 1, Lines: lines})
	awaitMode(t, z, observer, "observer")
	return z
}

func awaitMode(t *testing.T, z *servertest.ZooKeeperEnsemble, i int, modes ...string) {
	t.Helper()
	await(t, fmt.Sprintf("server %d to have a mode in %q", i, modes), func() bool { return slices.Contains(modes, z.Mode(i)) })
}

func zooKeeperClient(t *testing.T, addr string) *zk.Conn {
	conn, _, err := zk.Connect([]string{addr}, defaultTTL, zk.WithLogger(log.New(io.Discard, "", 0)))
	must(t, err)
	t.Cleanup(conn.Close)
	return conn
}

// restartZooKeeper keeps a server down until another one is the leader.
func restartZooKeeper(t *testing.T, w *workload, z *servertest.ZooKeeperEnsemble, i int) {
	z.Kill(i)
	w.probe()
	if z.Serving(i) || z.Leader() == i {
		t.Fatal("the server did not stop")
	}
	z.Restart(i)
}

func zooKeeperRollingRestart(t *testing.T, w *workload) {
	const servers = 3
	z := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{
		Servers: servers, Lines: []string{"localSessionsEnabled=true", "localSessionsUpgradingEnabled=true"},
	})
	w.start(storeURL("zk", z.Addrs()...))
	leader := z.Leader()
	for i := range servers {
		restartZooKeeper(t, w, z, (leader+1+i)%servers) // the leader is last
	}
}

func zooKeeperObserver(t *testing.T, w *workload) {
	z := newObservedEnsemble(t)
	w.start(storeURL("zk", z.Addr(observer)))
	restartZooKeeper(t, w, z, z.Leader())
	awaitMode(t, z, observer, "observer")
}

// zooKeeperReconfigure removes the leader and promotes the observer.
func zooKeeperReconfigure(t *testing.T, w *workload) {
	z := newObservedEnsemble(t, "reconfigEnabled=true", "standaloneEnabled=false", "skipACL=yes")
	w.start(storeURL("zk", z.Addrs()...))
	leader := z.Leader()
	conn := zooKeeperClient(t, z.Addr(leader))
	config, _, err := conn.Get("/zookeeper/config")
	must(t, err)
	line := regexp.MustCompile(`server\S+:observer`).FindString(string(config))
	promoted := strings.Replace(line, "observer", "participant;"+z.Addr(observer), 1)
	w.probe()
	_, err = conn.IncrementalReconfig([]string{promoted}, []string{strconv.Itoa(leader + 1)}, -1)
	if !errors.Is(err, zk.ErrConnectionClosed) { // the change can close the connection first
		must(t, err)
	}
	awaitMode(t, z, observer, "follower", "leader")
	z.Kill(leader)
	z.Leader()
}

func zooKeeperQuota(t *testing.T, w *workload) {
	const quota = "/zookeeper/quota/redlatch"
	z := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{Lines: []string{"enforceQuota=true"}})
	w.start(storeURL("zk", z.Addrs()...))
	conn := zooKeeperClient(t, z.Addr(0))
	nodes := []struct{ path, data string }{ // the result of setquota -B 10 /redlatch
		{quota, ""},
		{quota + "/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=-1"},
		{quota + "/zookeeper_stats", "count=0,bytes=0"},
	}
	for _, node := range nodes {
		must(t, errorOf(conn.Create(node.path, []byte(node.data), 0, zk.WorldACL(zk.PermAll))))
	}
	rejected := w.startJob("a job beyond the quota", w.url, "rejected", shortScript, "run", "--retry-start", "0s")
	w.probeFor(shortOutage)
	rejected.wantExit(exitUnavailable)
	if !strings.Contains(rejected.output(), "quota") {
		t.Errorf("the error does not name the quota:\n%s", rejected.output())
	}
	for _, node := range slices.Backward(nodes) {
		must(t, conn.Delete(node.path, -1))
	}
}

func zooKeeperForeignHost(t *testing.T, w *workload) {
	own, foreign := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}), servertest.ZooKeeper(t, servertest.ZooKeeperConfig{})
	w.start(storeURL("zk", own.Addrs()...))
	w.checkForeignHost(foreign.Addr(0))
}
