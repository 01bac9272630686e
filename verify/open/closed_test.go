//go:build unix

package open

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/mysqlstore"
	"github.com/redlatch/redlatch/pgstore"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
)

func TestClosedClientFailsAReleasePromptly(t *testing.T) {
	newRedis := func(t *testing.T) *redis.Client {
		return redis.NewClient(&redis.Options{Addr: servertest.Redis(t, servertest.RedisConfig{Remembers: true}).Addr()})
	}
	ownClient := func(store driver.Store) (driver.Store, func() error) { return store, store.Close }
	for name, open := range map[string]func(*testing.T) (store driver.Store, closeClient func() error){
		"redis": func(t *testing.T) (driver.Store, func() error) {
			client := newRedis(t)
			return overClient(t, client), client.Close
		},
		"plain": func(t *testing.T) (driver.Store, func() error) {
			client := newRedis(t)
			store, err := redisstore.NewPlain(client, redisstore.Options{})
			check(t, err)
			return store, client.Close
		},
		"cluster": func(t *testing.T) (driver.Store, func() error) {
			cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Minute})
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
			return overClient(t, client), client.Close
		},
		"redlock": func(t *testing.T) (driver.Store, func() error) {
			a, b, c := newRedis(t), newRedis(t), newRedis(t)
			store, err := quorum.New([]quorum.Member{
				{Name: "a", Store: overClient(t, a)}, {Name: "b", Store: overClient(t, b)}, {Name: "c", Store: overClient(t, c)},
			}, quorum.Options{LongestTTL: closedClientTTL})
			check(t, err)
			return store, func() error { return errors.Join(a.Close(), b.Close(), c.Close()) }
		},
		"postgres": func(t *testing.T) (driver.Store, func() error) {
			pool, err := pgxpool.New(t.Context(), servertest.Postgres(t).URL())
			check(t, err)
			store, err := pgstore.New(pool, pgstore.Options{})
			check(t, err)
			return store, func() error { pool.Close(); return nil }
		},
		"postgres with database/sql": func(t *testing.T) (driver.Store, func() error) {
			db, err := sql.Open("pgx", servertest.Postgres(t).URL())
			check(t, err)
			store, err := pgstore.NewSQL(db, pgstore.Options{})
			check(t, err)
			return store, db.Close
		},
		"mysql": func(t *testing.T) (driver.Store, func() error) {
			server := servertest.MySQL(t, servertest.MySQLConfig{})
			db, err := sql.Open("mysql", server.DSN(server.NewDatabase()))
			check(t, err)
			store, err := mysqlstore.New(db, mysqlstore.Options{})
			check(t, err)
			return store, db.Close
		},
		"etcd": func(t *testing.T) (driver.Store, func() error) {
			client, err := clientv3.New(clientv3.Config{Endpoints: servertest.Etcd(t, servertest.EtcdConfig{Members: 1}).Addrs()})
			check(t, err)
			return etcdstore.New(client, etcdstore.Options{}), client.Close
		},
		"zookeeper": func(t *testing.T) (driver.Store, func() error) {
			return ownClient(openURL(t, "zk://"+servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0)))
		},
		"redis from a URL": func(t *testing.T) (driver.Store, func() error) {
			return ownClient(openURL(t, servertest.Redis(t, servertest.RedisConfig{}).URL()))
		},
		"files": func(t *testing.T) (driver.Store, func() error) {
			return ownClient(openURL(t, "file:"+t.TempDir()+"/locks"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store, closeClient := open(t)
			defer store.Close()
			releaseAfterClose(t, store, closeClient)
		})
	}
}

// closedClientTTL is the longest lease that a default ZooKeeper session covers.
const closedClientTTL = 30 * time.Second

// countedReleases counts the calls of Leave. It extends their timeouts, so that a stalled machine
// causes no retry.
type countedReleases struct {
	driver.Store

	calls atomic.Int64
}

func (s *countedReleases) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	s.calls.Add(1)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), servertest.Patience)
	defer cancel()
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

// releaseAfterClose closes the client during a Do, while another lock is held.
func releaseAfterClose(t *testing.T, store driver.Store, closeClient func() error) {
	releases := &countedReleases{Store: store}
	locks, err := redlatch.New(releases, redlatch.Config{OnUnavailable: redlatch.Wait})
	check(t, err)
	options := redlatch.Options{TTL: closedClientTTL, MaxWait: servertest.Patience}
	_, err = locks.Lock(t.Context(), "other", options)
	check(t, err)
	err = locks.Do(t.Context(), "job", options, func(context.Context, *redlatch.Held) error { return closeClient() })
	if !errors.Is(err, redlatch.ErrNotReleased) {
		t.Errorf("Do = %v, want ErrNotReleased", err)
	}
	if err := locks.Close(t.Context()); !errors.Is(err, redlatch.ErrUnavailable) {
		t.Errorf("Close = %v, want ErrUnavailable", err)
	}
	if n := releases.calls.Load(); n != 2 {
		t.Errorf("two releases made %d calls; Do = %v", n, err)
	}
}
