//go:build unix

package cases

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/mysqlstore"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/pgstore"
	"github.com/redlatch/redlatch/zkstore"
)

type service struct {
	name string
	open func(t *testing.T) driver.Store
}

// services starts one server of each kind.
func services(t *testing.T) []service {
	redis, postgres, mysql := onRedis(t), servertest.Postgres(t), servertest.MySQL(t, servertest.MySQLConfig{})
	etcd, zookeeper := servertest.Etcd(t, servertest.EtcdConfig{}), servertest.ZooKeeper(t, servertest.ZooKeeperConfig{})
	return []service{
		{"Redis", redis.store},
		{"PostgreSQL", func(t *testing.T) driver.Store { return onPostgres(t, postgres) }},
		{"MySQL", func(t *testing.T) driver.Store { return onMySQL(t, mysql) }},
		{"etcd", func(t *testing.T) driver.Store {
			client, err := clientv3.New(clientv3.Config{Endpoints: etcd.Addrs(), Logger: zap.NewNop()})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { client.Close() })
			return etcdstore.New(client, etcdstore.Options{})
		}},
		{"ZooKeeper", func(t *testing.T) driver.Store {
			store, err := zkstore.New(zookeeper.Addrs(), zkstore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			return store
		}},
		{"files", backend{dir: t.TempDir()}.store},
	}
}

// The subtests share their servers, which take longer to start than the checks.
func TestAcrossStores(t *testing.T) {
	t.Parallel()
	all := services(t)
	t.Run("a mark outlives its process", func(t *testing.T) { checkMarks(t, all) })
	t.Run("fences increase", func(t *testing.T) { checkFences(t, all) })
	t.Run("a lock moves without a gap", func(t *testing.T) { checkMove(t, all[0], all[1]) })
}

// A mark outlives its process, and can last longer than a ZooKeeper session.
func checkMarks(t *testing.T, all []service) {
	for _, s := range all {
		for _, want := range []bool{true, false} {
			store := s.open(t)
			locks, err := redlatch.New(store, retryConfig("a"))
			if err != nil {
				t.Fatal(err)
			}
			if first, err := once.Mark(t.Context(), locks, "report", once.Every(24*time.Hour)); first != want || err != nil {
				t.Errorf("%s: Mark = %v, %v, want %v", s.name, first, err, want)
			}
			if err := errors.Join(locks.Close(t.Context()), store.Close()); err != nil {
				t.Errorf("%s: close: %v", s.name, err)
			}
		}
	}
}

// A resource fenced with one store's tickets accepts the first holder from the next store.
func checkFences(t *testing.T, all []service) {
	var last uint64
	var way []string
	for _, s := range append(all, all[0]) {
		way = append(way, s.name)
		locks := locker(t, s.open(t), retryConfig(s.name))
		held, err := locks.Lock(t.Context(), "orders", redlatch.Options{TTL: renewedTTL})
		if err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		if held.Fence() <= last {
			t.Errorf("%s: fence %d after %d", strings.Join(way, ", "), held.Fence(), last)
		}
		last = held.Fence()
		mustUnlock(t, held)
	}
}

func onPostgres(t *testing.T, server *servertest.PostgresServer) driver.Store {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), server.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	store, err := pgstore.New(pool, pgstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return store
}

func onMySQL(t *testing.T, server *servertest.MySQLServer) driver.Store {
	t.Helper()
	db, err := sql.Open("mysql", server.DSN("test"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	store, err := mysqlstore.New(db, mysqlstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return store
}

// A migration takes three releases of a program, two of which run at a time. They lock on the old
// store, on both, and on the new one.
func checkMove(t *testing.T, from, to service) {
	onlyOld := func(t *testing.T) []*redlatch.Locker {
		return []*redlatch.Locker{locker(t, from.open(t), retryConfig("old"))}
	}
	onlyNew := func(t *testing.T) []*redlatch.Locker {
		return []*redlatch.Locker{locker(t, to.open(t), retryConfig("new"))}
	}
	both := func(t *testing.T) []*redlatch.Locker { return append(onlyOld(t), onlyNew(t)...) }
	for _, running := range [][]func(*testing.T) []*redlatch.Locker{{onlyOld, both}, {both, onlyNew}} {
		var inside atomic.Int32
		var work sync.WaitGroup
		for _, release := range running {
			for range 2 {
				stores := release(t)
				work.Go(func() {
					for range 10 {
						if err := underAll(t.Context(), stores, func() {
							if inside.Add(1) > 1 {
								t.Error("two concurrent holders")
							}
							inside.Add(-1)
						}); err != nil && !errors.Is(err, redlatch.ErrLost) { // a 5 s stall loses a lock that was just handed off
							t.Error(err)
						}
					}
				})
			}
		}
		work.Wait()
	}
}

// underAll acquires the lock in each store in order and then calls work.
func underAll(ctx context.Context, stores []*redlatch.Locker, work func()) error {
	if len(stores) == 0 {
		work()
		return nil
	}
	return stores[0].Do(ctx, "orders", redlatch.Options{TTL: renewedTTL}, func(ctx context.Context, _ *redlatch.Held) error {
		return errors.Join(ctx.Err(), underAll(ctx, stores[1:], work))
	})
}
