//go:build unix && proof

package maintenance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// These parameters require replicas, even while they are down.
const (
	allReplicas = "?replicas=all&ttl=60s"
	oneReplica  = "?replicas=1&ttl=60s"
)

var durableRedis = servertest.RedisConfig{Args: []string{"--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"}}

// do runs a command whose arguments contain no spaces.
func do(t *testing.T, s *servertest.RedisServer, format string, args ...any) any {
	t.Helper()
	return servertest.MustDo(t, s, strings.Fields(fmt.Sprintf(format, args...))...)
}

func portOf(s *servertest.RedisServer) string {
	_, port, _ := strings.Cut(s.Addr(), ":")
	return port
}

// applicationWrite writes another key in the slot of heldKey.
func applicationWrite(s *servertest.RedisServer) error {
	_, err := s.Do("SET", "{"+heldKey+"}cart", "1")
	return err
}

// awaitRejection waits until the server rejects writes with an error code.
func awaitRejection(t *testing.T, s *servertest.RedisServer, code string) {
	t.Helper()
	await(t, "the error "+code, func() bool {
		err := applicationWrite(s)
		return err != nil && strings.HasPrefix(err.Error(), code)
	})
}

// awaitReplication waits until a server's replication status contains text. It ignores errors,
// because Sentinel closes connections when it changes a role.
func awaitReplication(t *testing.T, s *servertest.RedisServer, text string) {
	t.Helper()
	await(t, s.Addr()+" to report "+text, func() bool {
		info, _ := s.Do("INFO", "replication")
		return strings.Contains(fmt.Sprint(info), text)
	})
}

const linkIsUp = "master_link_status:up"

func replicate(t *testing.T, replica, master *servertest.RedisServer) {
	do(t, replica, "REPLICAOF 127.0.0.1 %s", portOf(master))
	awaitReplication(t, replica, linkIsUp)
	awaitReplication(t, master, "state=online")
}

// restartRedis stops a server gracefully, and starts it again after some time.
func restartRedis(t *testing.T, w *workload, s *servertest.RedisServer, down time.Duration, args ...string) {
	before := s.Info("server")["run_id"]
	s.Shutdown()
	w.probeFor(down)
	s.Restart(args...)
	if s.Info("server")["run_id"] == before {
		t.Fatal("the server did not restart")
	}
}

func redisRestart(query string) func(*testing.T, *workload) {
	return func(t *testing.T, w *workload) {
		s := servertest.Redis(t, durableRedis)
		w.start(s.URL() + query)
		restartRedis(t, w, s, shortOutage)
	}
}

func redisReplicaRestart(t *testing.T, w *workload) {
	master, replica := servertest.Redis(t, durableRedis), servertest.Redis(t, durableRedis)
	replicate(t, replica, master)
	w.wantFinding(master.URL(), "replicas", "ok")
	w.start(master.URL())
	replica.Shutdown()
	awaitReplication(t, master, "connected_slaves:0")
	w.probeFor(shortOutage)
	replica.Restart()
	replicate(t, replica, master)
}

func redisFailoverBehindProxy(t *testing.T, w *workload) {
	old, next := servertest.Redis(t, durableRedis), servertest.Redis(t, durableRedis)
	replicate(t, next, old)
	proxy := servertest.NewLink(t, old.Addr(), 0)
	w.start(storeURL("redis", proxy.Addr()) + oneReplica)
	old.Kill()
	w.probeFor(shortOutage)
	do(t, next, "REPLICAOF NO ONE")
	proxy.Redirect(next.Addr())
	old.Restart()
	replicate(t, old, next)
}
