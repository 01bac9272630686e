//go:build unix

package cases

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
)

// behindSentinels returns a Locker that finds the master through Sentinel.
func behindSentinels(t *testing.T, r *servertest.Replicated, cfg redlatch.Config) *redlatch.Locker {
	t.Helper()
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: r.SentinelAddrs(), ContextTimeoutEnabled: true})
	return plainLocker(t, storeOn(t, c), cfg) // calls to a failed master must time out, so that a retry finds the new one
}

// Without replica acknowledgements, a failover can lose a lock. The holder detects the loss, and
// the next holder gets a higher fence.
func TestHA01HolderDetectsLossAfterFailover(t *testing.T) {
	t.Parallel()
	servers := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, DownAfter: long})
	a, b := behindSentinels(t, servers, retryConfig("a")), behindSentinels(t, servers, retryConfig("b"))
	mustUnlock(t, mustLock(t, a, "ha01", redlatch.Options{TTL: long})) // replicates the last ticket
	servers.Cut(servers.Master())
	// The holder is usually notified immediately. If its check reaches the old master instead, it
	// detects the loss at its next renewal, after 40 s.
	first := mustLock(t, a, "ha01", redlatch.Options{TTL: 2 * time.Minute})
	servers.Moved(servers.FailOver())
	second := mustLock(t, b, "ha01", redlatch.Options{TTL: long})
	_ = awaitLoss(t, first)
	if second.Fence() <= first.Fence() {
		t.Errorf("fence %d after %d", second.Fence(), first.Fence())
	}
	mustUnlock(t, second)
}

func TestHA04ReplicaIsReportedAndDoesNotVote(t *testing.T) {
	t.Parallel()
	all := voters(t, 3)
	master, replica := all[0], all[1]
	_, port, _ := strings.Cut(master.server.Addr(), ":")
	replica.do(t, "REPLICAOF", "127.0.0.1", port)
	eventually(t, "replication to start", func() bool { return replica.server.Info("replication")["master_link_status"] == "up" })

	_, err := locker(t, replica.store(t), redlatch.Config{}).TryLock(t.Context(), "ha04", redlatch.Options{})
	mustBe(t, err, redlatch.ErrUnavailable)
	if err == nil || !strings.Contains(err.Error(), "READONLY") {
		t.Errorf("a replica alone: %v", err)
	}

	l := locker(t, quorumAt(t, quorum.Options{}, addrs(all)...), redlatch.Config{})
	mustUnlock(t, mustLock(t, l, "ha04", redlatch.Options{})) // two healthy servers are a majority
	all[2].server.Kill()
	_, err = l.TryLock(t.Context(), "ha04", redlatch.Options{})
	mustBe(t, err, redlatch.ErrUnavailable)
	var none *quorum.NoQuorumError
	if !errors.As(err, &none) || !strings.Contains(err.Error(), replica.server.Addr()) || !strings.Contains(err.Error(), "READONLY") {
		t.Errorf("with a replica in the list: %v", err)
	}
}

// New rejects a client that reads from replicas, because they may report a stale holder.
func TestHA05ClientsThatReadFromReplicasAreRejected(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]*redis.ClusterOptions{
		"ReadOnly": {ReadOnly: true}, "RouteByLatency": {RouteByLatency: true}, "RouteRandomly": {RouteRandomly: true},
	} {
		o.Addrs = []string{"127.0.0.1:1"}
		c := redis.NewClusterClient(o)
		if _, err := redisstore.New(c, redisstore.Options{}); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
		c.Close()
	}
}

func TestHA10WaitsForSentinelsEndAtTheirDeadline(t *testing.T) {
	t.Parallel()
	servers := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1})
	l := behindSentinels(t, servers, redlatch.Config{OnUnavailable: redlatch.Wait})
	_ = mustLock(t, l, "ha10", redlatch.Options{}).Unlock() // a busy master may have been replaced meanwhile
	master := servers.Master()
	servers.Sentinels[0].Stop()
	t.Cleanup(servers.Sentinels[0].Continue)
	master.Kill()
	const limit = 2 * time.Second
	var work sync.WaitGroup
	var longest atomic.Int64
	for range 50 {
		work.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			began := time.Now()
			if held, err := l.Lock(ctx, "ha10", redlatch.Options{TTL: time.Second}); err == nil {
				_ = held.Unlock()
			}
			for took := int64(time.Since(began)); ; {
				most := longest.Load()
				if took <= most || longest.CompareAndSwap(most, took) {
					return
				}
			}
		})
	}
	work.Wait()
	if took := time.Duration(longest.Load()); took > limit+testTimeout {
		t.Errorf("a call took %v with a timeout of %v", took, limit)
	}
}
