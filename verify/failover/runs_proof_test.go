//go:build unix && proof

package failover

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// These tests show the effect of a failover with and without waiting for replicas. Using only
// min-replicas-to-write is not tested: while the master considers its replica connected, it behaves
// as in TestHolderOnOldMasterMissesLoss.

// run is a Sentinel deployment with two clients that compete for one lock.
type run struct {
	t        *testing.T
	scenario *scenario
	a, b     party
}

// newRun configures client a with o. Client b does not wait for replicas, because the last
// surviving server has none.
func newRun(t *testing.T, o redisstore.Options) *run {
	r := &run{t: t, scenario: &scenario{Log: t.Logf, servers: servertest.Sentinel(t, servertest.ReplicatedConfig{})}}
	r.a = r.party(r.sentinels(), o)
	r.b = r.party(r.sentinels(), none)
	return r
}

func (r *run) sentinels() redis.UniversalClient {
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: servertest.Service, SentinelAddrs: r.scenario.servers.SentinelAddrs(), MaxRetries: -1, ContextTimeoutEnabled: true,
	})
}

// withSentinels lets a store ask the Sentinels. It would otherwise pause for 13 s after a replica has left.
func (r *run) withSentinels(o redisstore.Options) redisstore.Options {
	o.Service = servertest.Service
	for _, addr := range r.scenario.servers.SentinelAddrs() {
		sentinel := redis.NewSentinelClient(&redis.Options{Addr: addr})
		r.t.Cleanup(func() { _ = sentinel.Close() })
		o.Sentinels = append(o.Sentinels, sentinel)
	}
	return o
}

func (r *run) party(client redis.UniversalClient, o redisstore.Options) party {
	r.t.Helper()
	store, err := redisstore.New(client, o)
	if err != nil {
		r.t.Fatal(err)
	}
	l, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		r.t.Fatal(err)
	}
	p := party{l, client}
	r.t.Cleanup(p.close)
	return p
}

func (r *run) take(p party, ttl time.Duration) *redlatch.Held {
	r.t.Helper()
	held, err := p.TryLock(r.t.Context(), "x", redlatch.Options{TTL: ttl})
	if err != nil {
		r.t.Fatal(err)
	}
	return held
}

// takeEventually retries until it acquires the lock.
func (r *run) takeEventually(p party, within time.Duration) (held *redlatch.Held) {
	r.t.Helper()
	servertest.Eventually(r.t, within, "the other client to acquire the lock", func() (got bool) {
		var err error
		held, err = p.TryLock(r.t.Context(), "x", redlatch.Options{TTL: time.Minute})
		return err == nil
	})
	return held
}

// wantTooFewReplicas checks that an acquisition fails for lack of replicas.
func (r *run) wantTooFewReplicas(p party) {
	r.t.Helper()
	_, err := p.TryLock(r.t.Context(), "x", redlatch.Options{TTL: time.Minute})
	if !errors.Is(err, redlatch.ErrUnavailable) || !strings.Contains(err.Error(), "required replicas") {
		r.t.Fatalf("TryLock = %v, want too few replicas", err)
	}
}

func (r *run) kill(master *servertest.RedisServer) {
	master.Kill()
	r.scenario.servers.Moved(master)
}

// cutOne stops replication to one of the two replicas.
func (r *run) cutOne(master, replica *servertest.RedisServer) {
	r.t.Helper()
	r.scenario.servers.Tell(replica, "CONFIG", "SET", "masterauth", "another")
	r.scenario.servers.Tell(master, "CLIENT", "KILL", "TYPE", "replica")
	servertest.Eventually(r.t, 10*time.Second, "the other replica to reconnect", func() bool {
		n, err := master.Do("WAIT", "1", "100")
		return err == nil && n == int64(1) && master.Info("replication")["connected_slaves"] == "1"
	})
}

var (
	all  = redisstore.Options{Replicas: redisstore.AllReplicas}
	none = redisstore.Options{Replicas: redisstore.NoReplicas}
)

func TestUnreplicatedLockIsAcquiredTwice(t *testing.T) {
	r := newRun(t, none)
	master := r.scenario.servers.Master()
	r.scenario.servers.Cut(master)
	first := r.take(r.a, time.Minute)
	r.kill(master)
	second := r.takeEventually(r.b, 10*time.Second)
	if second.Fence() <= first.Fence() {
		t.Errorf("fence %d after %d", second.Fence(), first.Fence())
	}
}

func TestStrictRejectsUnreplicatedLock(t *testing.T) {
	r := newRun(t, all)
	r.take(r.a, time.Minute).Unlock() //nolint:errcheck // only lets the store count the replicas
	master := r.scenario.servers.Master()
	r.scenario.servers.Cut(master)
	r.wantTooFewReplicas(r.a)
	r.kill(master)
	r.takeEventually(r.b, 10*time.Second)
}

func TestReplicatedLockSurvivesMasterCrash(t *testing.T) {
	r := newRun(t, all)
	first := r.take(r.a, time.Minute)
	r.kill(r.scenario.servers.Master())
	servertest.Eventually(t, 10*time.Second, "a response from the new master", func() bool {
		_, err := r.b.TryLock(t.Context(), "x", redlatch.Options{})
		if err == nil {
			t.Fatal("lock has two holders")
		}
		return errors.Is(err, redlatch.ErrHeld)
	})
	if !first.Valid() {
		t.Error("replicated hold was lost")
	}
}

// The only replica that has the lock dies with the master.
//
// Hazard: WAIT covers too few replicas.
// Safeguard: It covers all that Sentinel knows, and zero is an error.
func TestOneOfTwoReplicasIsNotEnough(t *testing.T) {
	for name, c := range map[string]struct {
		o     redisstore.Options
		given bool
	}{
		"waiting for one": {redisstore.Options{Replicas: 1}, true},
		"waiting for all": {all, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRun(t, none)
			r.a = r.party(r.sentinels(), r.withSentinels(c.o))
			r.take(r.a, time.Minute).Unlock() //nolint:errcheck // only lets the store count the replicas
			master := r.scenario.servers.Master()
			var replicas []*servertest.RedisServer
			for _, s := range r.scenario.servers.Nodes {
				if s != master {
					replicas = append(replicas, s)
				}
			}
			r.cutOne(master, replicas[1])
			var first *redlatch.Held
			if c.given {
				first = r.take(r.a, time.Minute)
			} else {
				r.wantTooFewReplicas(r.a)
			}
			replicas[0].Kill()
			r.kill(master)
			r.takeEventually(r.b, 10*time.Second)
			if c.given && !first.Valid() {
				t.Error("the first holder detected the loss; the scenario is ineffective")
			}
		})
	}
}

// The holder is partitioned with the old master and keeps renewing there.
func TestHolderOnOldMasterMissesLoss(t *testing.T) {
	r := newRun(t, none)
	first, second := r.splitBrain(none)
	time.Sleep(2 * pinned)
	if !first.Valid() || !second.Valid() {
		t.Error("a holder detected the loss; the scenario is ineffective")
	}
}

func TestStrictHolderOnOldMasterStopsInTime(t *testing.T) {
	r := newRun(t, none)
	if first, _ := r.splitBrain(redisstore.Options{Replicas: redisstore.AllReplicas}); first.Valid() {
		t.Error("lock has two holders")
	}
}

// splitBrain acquires the lock through a direct connection to the master, forces a failover, and
// acquires it again on the new master. It returns both holds.
func (r *run) splitBrain(o redisstore.Options) (first, second *redlatch.Held) {
	r.t.Helper()
	master := r.scenario.servers.Master()
	p := r.party(redis.NewClient(&redis.Options{Addr: master.Addr(), MaxRetries: -1, ContextTimeoutEnabled: true}), o)
	first = r.take(p, pinned)
	r.scenario.servers.Copied()
	r.scenario.servers.Cut(master)
	r.scenario.servers.FailOver()
	return first, r.takeEventually(r.b, 20*time.Second)
}
