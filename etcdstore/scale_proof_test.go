//go:build unix && proof

package etcdstore

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
)

func lockerFor(t *testing.T, s *Store, config redlatch.Config) *redlatch.Locker {
	t.Helper()
	locks, err := redlatch.New(s, config)
	check(t, err)
	t.Cleanup(func() { check(t, locks.Close(context.Background())) })
	return locks
}

func TestThousandClaimsOnOneLock(t *testing.T) {
	const n = 1000
	for name, o := range map[string]redlatch.Options{"readers": {Shared: true}, "semaphore": {Slots: 10}} {
		t.Run(name, func(t *testing.T) {
			var read, arrived, failed atomic.Int64
			s := hookedStore(t, startEtcd(t).Addrs(), func(_ context.Context, _, reply any, send func() error) error {
				err := send()
				read.Add(int64(proto.Size(reply.(proto.Message))))
				return err
			})
			locks := lockerFor(t, s, redlatch.Config{Observer: redlatch.Observer{Waiting: func(redlatch.Event) { arrived.Add(1) }}})
			start := time.Now()
			phase := func(what string) int64 {
				bytes := read.Swap(0)
				t.Logf("%s: %v, %.1f MB read", what, time.Since(start).Round(time.Millisecond), float64(bytes)/1e6)
				start = time.Now()
				return bytes
			}
			release := make(chan struct{})
			var work sync.WaitGroup
			for range n {
				work.Go(func() {
					held, err := locks.Lock(t.Context(), "n", o)
					arrived.Add(1)
					if err == nil {
						<-release
						err = held.Unlock()
					}
					if err != nil && failed.Add(1) == 1 {
						t.Error(err)
					}
				})
			}
			servertest.Eventually(t, servertest.Patience, "all claims to join", func() bool { return arrived.Load() >= n })
			phase("join")
			time.Sleep(20 * time.Second) // two rounds of renewals and polls
			if phase("idle") > 50e6 {
				t.Error("idle claims read too much")
			}
			close(release)
			work.Wait()
			phase("release")
			t.Logf("%d of %d failed", failed.Load(), n)
		})
	}
}

func TestExpiredMarksLeaveNothingRunning(t *testing.T) {
	server := startEtcd(t)
	s := newStore(t, newClient(t, server.Addrs()...))
	locks := lockerFor(t, s, redlatch.Config{})
	before := runtime.NumGoroutine()
	batch.Each(20000, func(i int) {
		if first, err := once.Mark(t.Context(), locks, fmt.Sprint(i), once.Every(2*time.Second)); !first || err != nil {
			t.Errorf("Mark = %v, %v", first, err)
		}
	})
	servertest.Eventually(t, servertest.Patience, "goroutines and watches to end", func() bool {
		watchers, err := server.Members[0].Metric("etcd_debugging_mvcc_watcher_total")
		return err == nil && watchers == 0 && runtime.NumGoroutine() < before+100
	})
	servertest.Eventually(t, servertest.Patience, "all keys but the leased last tickets to expire", func() bool {
		resp, err := s.client.Get(testContext(t), defaultPrefix, clientv3.WithPrefix())
		check(t, err)
		for _, kv := range resp.Kvs {
			if kv.Lease == 0 || !strings.HasSuffix(string(kv.Key), endOfName+ticketKind) {
				return false
			}
		}
		return true
	})
	t.Logf("%d goroutines before, %d after", before, runtime.NumGoroutine())
}

func TestHoldsSurviveImpairedFollower(t *testing.T) {
	for _, impairment := range []string{"latency", "isolation"} {
		t.Run(impairment, func(t *testing.T) {
			t.Parallel()
			cluster := servertest.Etcd(t, servertest.EtcdConfig{Members: 3, PeerProxy: true})
			follower := cluster.Follower()
			addrs, impair := cluster.Addrs(), follower.Isolate
			if impairment == "latency" {
				addrs, impair = []string{follower.Addr()}, func() { cluster.SetPeerLatency(5 * time.Millisecond) }
			}
			locks := lockerFor(t, newStore(t, newClient(t, addrs...)), redlatch.Config{OnUnavailable: redlatch.Wait})
			const ttl = 30 * time.Second
			holds := make([]*redlatch.Held, 300)
			var work sync.WaitGroup
			for i := range holds {
				work.Go(func() {
					var err error
					if holds[i], err = locks.Lock(testContext(t), fmt.Sprint(i), redlatch.Options{TTL: ttl}); err != nil {
						t.Error(err)
					}
				})
			}
			if work.Wait(); t.Failed() {
				return
			}
			impair()
			time.Sleep(ttl + 5*time.Second)
			if lost := slices.DeleteFunc(holds, (*redlatch.Held).Valid); len(lost) > 0 {
				t.Errorf("%d of 300 holds lost: %v", len(lost), context.Cause(lost[0].Context()))
			}
		})
	}
}
