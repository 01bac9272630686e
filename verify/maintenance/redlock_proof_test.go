//go:build unix && proof

package maintenance

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// redlockTTL is the longest TTL, and therefore the time for which a restarted server cannot vote.
// It is below the default TTL.
const redlockTTL = 20 * time.Second

// redlockLatency is one way. Each poll of a waiter occupies a server that lacks the lock for a round trip.
const redlockLatency = 10 * time.Millisecond

func startRedlock(t *testing.T, w *workload, config servertest.RedisConfig) (servers []*servertest.RedisServer) {
	var addrs []string
	for range 3 {
		s := servertest.Redis(t, config)
		servers, addrs = append(servers, s), append(addrs, servertest.NewLink(t, s.Addr(), redlockLatency).Addr())
	}
	if !config.Remembers {
		w.started()
		awaitVote(t, servers[2])
	}
	w.start(storeURL("redlock", addrs...) + fmt.Sprintf("?longest_ttl=%v&ttl=%[1]v", redlockTTL))
	return servers
}

func awaitVote(t *testing.T, s *servertest.RedisServer) {
	await(t, "the server to be old enough to vote", func() bool {
		uptime, err := time.ParseDuration(s.Info("server")["uptime_in_seconds"] + "s")
		must(t, err)
		return uptime > redlockTTL+2*time.Second // allows for rounding and drift
	})
}

func redlockRestartWithSnapshots(t *testing.T, w *workload) {
	servers := startRedlock(t, w, servertest.RedisConfig{})
	for _, s := range servers {
		servertest.MustDo(t, s, "CONFIG", "SET", "save", "3600 1")
		restartRedis(t, w, s, time.Second)
		if s.Info("persistence")["rdb_last_load_keys_loaded"] == "0" {
			t.Fatal("the server did not load a snapshot")
		}
		time.Sleep(redlockTTL / 4) // the next server restarts before this one can vote
	}
	awaitVote(t, servers[1])
}

func redlockRestartWithoutData(t *testing.T, w *workload) {
	servers := startRedlock(t, w, servertest.RedisConfig{})
	w.wantFinding(w.url, "persistence", "warn")
	for range 5 { // they compete with the renewal that restores the lock
		w.addWaiter(heldLock)
	}
	for _, s := range servers {
		restartRedis(t, w, s, time.Second)
		if s.Info("persistence")["rdb_last_load_keys_loaded"] != "0" {
			t.Fatal("the server kept its data")
		}
		awaitVote(t, s)
	}
}

func redlockRejectWrites(t *testing.T, w *workload) {
	s := startRedlock(t, w, servertest.RedisConfig{Remembers: true})[0]
	do(t, s, "CONFIG SET min-replicas-to-write 1")
	awaitRejection(t, s, "NOREPLICAS")
	w.probe()
}

func redlockCrashWithShortTTL(t *testing.T, w *workload) {
	s := startRedlock(t, w, servertest.RedisConfig{Remembers: true})[0]
	s.Kill()
	if applicationWrite(s) == nil {
		t.Fatal("the server still responds")
	}
	w.probe()
	w.startOnce("counted", shortScript, "--attempts", "2").awaitLines("counted.runs", 1)
}
