//go:build unix

package redisstore

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// withIdleConnections fills half of the pool of the Store's client with idle connections.
func withIdleConnections(t *testing.T, s *Store) *Store {
	t.Helper()
	client := s.reserve.single
	for range client.Options().PoolSize / 2 {
		c := client.Conn()
		defer c.Close()
		if err := c.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
	}
	return withoutIndex(s)
}

func TestCallsSkipConnectionsToADemotedServer(t *testing.T) {
	t.Parallel()
	master := start(t, servertest.RedisConfig{Args: []string{"--repl-diskless-sync-delay", "0"}})
	host, port, _ := net.SplitHostPort(master.Addr())
	demoted, owner := serveInTime(t), newStore(t, master.Addr(), Options{})
	mustDo(t, demoted, "REPLICAOF", host, port)
	for mode, open := range map[string]func(*redis.Options) *Store{
		"scripts": func(o *redis.Options) *Store { return storeWith(t, o, Options{}) },
		"plain":   func(o *redis.Options) *Store { return plainOver(t, clientOf(t, o)).plainStore },
	} {
		t.Run(mode, func(t *testing.T) {
			address := servertest.NewLink(t, demoted.Addr(), 0)
			renewer := withIdleConnections(t, open(&redis.Options{Addr: address.Addr(), PoolSize: 20}))
			releaser := withIdleConnections(t, open(&redis.Options{Addr: address.Addr(), PoolSize: 20}))
			joiner := withIdleConnections(t, open(&redis.Options{Addr: address.Addr(), PoolSize: 20}))
			reader := withIdleConnections(t, open(&redis.Options{Addr: address.Addr(), PoolSize: 20}))
			lister := withIdleConnections(t, open(&redis.Options{Addr: address.Addr(), PoolSize: 20}))
			eventually(t, "replication", func() bool { return demoted.Info("replication")["master_link_status"] == "up" })
			ref := acquire(t, owner, ownName())
			eventually(t, "the replica to have the lock", func() bool { return mustDo(t, demoted, "GET", "lock:"+ref.Name) != nil })
			address.Switch(master.Addr())
			ref.TTL *= 2
			mustRenew(t, renewer, ref, lease.Held)
			if _, err := reader.Inspect(t.Context(), ref.Name); err != nil {
				t.Errorf("Inspect: %v", err)
			}
			for _, err := range lister.Names(t.Context(), "") {
				if err != nil {
					t.Errorf("Names: %v", err)
				}
			}
			acquire(t, joiner, ownName())
			if st := leave(t, releaser, ref.Name, ref.Token.ID); st.State != lease.Held {
				t.Errorf("Leave = %+v", st)
			}
		})
	}
}

func TestBatchedReleaseIsRepeatedAfterReadOnly(t *testing.T) {
	t.Parallel()
	s := batching(t, newStore(t, serve(t).Addr(), Options{}))
	ref := acquire(t, s, "n")
	var rejected atomic.Bool
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		if args := cmds[0].Args(); len(args) > 1 && args[1] == protocol.BatchReleaseScript.SHA {
			rejected.Store(true)
			return reported("READONLY You can't write against a read only replica.")
		}
		return send()
	}})
	if st := leave(t, s, ref.Name, ref.Token.ID); st.State != lease.Held || !rejected.Load() {
		t.Errorf("Leave = %+v; batch rejected: %t", st, rejected.Load())
	}
}

func TestOneTimeoutSetsAsideAllHungConnections(t *testing.T) {
	t.Parallel()
	server := serve(t)
	ref := acquire(t, newStore(t, server.Addr(), Options{}), "n")
	for name, call := range map[string]func(context.Context, *Store) error{
		"renewal": func(ctx context.Context, s *Store) error { return s.Renew(ctx, []driver.Ref{ref})[0].Err },
		"join": func(ctx context.Context, s *Store) error {
			_, err := s.Join(ctx, "other", lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true})
			return err
		},
		"release": func(ctx context.Context, s *Store) error {
			_, err := s.Leave(ctx, "other", lease.NewID(), 0, lease.Seal{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			host := servertest.NewLink(t, server.Addr(), 0)
			address := servertest.NewLink(t, host.Addr(), 0)
			s := withIdleConnections(t, storeWith(t, &redis.Options{Addr: address.Addr(), PoolSize: 20, ReadTimeout: long}, Options{}))
			address.Switch(server.Addr())
			host.Block()
			defer host.Unblock()
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			if err := call(ctx, s); err == nil {
				t.Fatal("a call on a hung connection succeeded")
			}
			eventually(t, "the hung connections to be in use", func() bool { used, _ := s.reserve.usage(); return used >= 10 })
			mustRenew(t, s, ref, lease.Held)
		})
	}
}
