//go:build unix && proof

package etcdstore

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A leader that resumes after a pause longer than the TTL revokes leases that its successor has
// renewed. No lock may get a second holder, and none may be lost if the election finishes in time.
func TestNoOverlapWhenPausedLeaderResumes(t *testing.T) {
	const rounds, locks, ttl = 2, 40, 10 * time.Second // an election takes up to 2.5 s
	cluster := servertest.Etcd(t, servertest.EtcdConfig{Members: 3})
	var revoked int64
	for round := range rounds {
		leader := cluster.Leader()
		var others []string
		for _, m := range cluster.Members {
			if m != leader {
				others = append(others, m.Addr())
			}
		}
		holders, waiters := newLocker(t, others), newLocker(t, others)
		ctx, stop := context.WithCancel(testContext(t))
		var work sync.WaitGroup
		all, ids := make([]*redlatch.Held, locks), make(map[string]bool)
		for i := range all {
			name := fmt.Sprintf("%d/%d", round, i)
			held, err := holders.Lock(ctx, name, redlatch.Options{TTL: ttl})
			if err != nil {
				t.Fatal(err)
			}
			all[i] = held
			id, _, _ := strings.Cut(held.Token(), ".")
			ids[id] = true
			work.Go(func() {
				next, err := waiters.Lock(ctx, name, redlatch.Options{TTL: ttl})
				if err != nil {
					return
				}
				if held.Valid() {
					t.Errorf("%q has two holders", name)
				}
				_ = next.Unlock()
			})
		}
		watcher := newClient(t, others...)
		var gone atomic.Int64 // holders' leases that were revoked
		work.Go(func() {
			for resp := range watcher.Watch(ctx, fmt.Sprintf("redlatch/%d/", round), clientv3.WithPrefix(), clientv3.WithFilterPut()) {
				for _, e := range resp.Events {
					_, key, _ := strings.Cut(string(e.Kv.Key), endOfName+claimKind)
					if id, ok := strings.CutSuffix(key, aliveKind); ok && ids[id[ticketLen:]] {
						gone.Add(1)
					}
				}
			}
		})
		var leaderless atomic.Int64 // time without a leader, as seen by another client
		work.Go(func() {
			for last := time.Now(); ctx.Err() == nil; {
				limit, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
				_, err := watcher.Put(limit, "beat", "")
				cancel()
				leaderless.Store(max(leaderless.Load(), int64(time.Since(last))))
				if err == nil {
					last = time.Now()
				}
				select {
				case <-ctx.Done():
				case <-time.After(50 * time.Millisecond):
				}
			}
		})
		leader.Pause()
		time.Sleep(ttl + 2*time.Second)
		leader.Resume()
		time.Sleep(3 * time.Second)
		for _, held := range all {
			switch without := time.Duration(leaderless.Load()); {
			case held.Valid():
			case without > ttl/2:
				t.Logf("%q was lost; there was no leader for %v", held.Name(), without)
			default:
				t.Errorf("%q was lost after only %v without a leader: %v", held.Name(), without, context.Cause(held.Context()))
			}
		}
		revoked += gone.Load()
		stop()
		work.Wait()
		if err := holders.Close(testContext(t)); err != nil {
			t.Error(err)
		}
		if err := waiters.Close(testContext(t)); err != nil {
			t.Error(err)
		}
	}
	t.Logf("%d of %d leases were revoked although their holders renewed them", revoked, rounds*locks)
}

func newLocker(t *testing.T, addrs []string) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(newStore(t, newClient(t, addrs...)), redlatch.Config{OnUnavailable: redlatch.Wait})
	if err != nil {
		t.Fatal(err)
	}
	return l
}
