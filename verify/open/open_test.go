//go:build unix

// Package open tests stores.Open against real servers.
package open

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	_ "github.com/redlatch/redlatch/etcdstore/etcdurl"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	_ "github.com/redlatch/redlatch/mysqlstore/mysqlurl"
	_ "github.com/redlatch/redlatch/pgstore/pgurl"
	"github.com/redlatch/redlatch/redisstore"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
	_ "github.com/redlatch/redlatch/zkstore/zkurl"
)

// servers maps each kind of store to a function that starts its servers and returns its URL.
var servers = map[string]func(*testing.T) string{
	"files": func(t *testing.T) string { return "file:" + t.TempDir() + "/locks" },
	"redis": func(t *testing.T) string {
		return servertest.Redis(t, servertest.RedisConfig{Password: "Sw0rd"}).URL()
	},
	"plain": func(t *testing.T) string { return servertest.Redis(t, servertest.RedisConfig{}).URL() + "?plain=true" },
	"sentinel": func(t *testing.T) string {
		r := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Hour})
		return "redis+sentinel://" + strings.Join(r.SentinelAddrs(), ",") + "/" + servertest.Service + "?replicas=all"
	},
	"cluster": func(t *testing.T) string {
		return "redis+cluster://" + servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Minute}).Addrs()[0]
	},
	"redlock": func(t *testing.T) string {
		durable := servertest.RedisConfig{Remembers: true}
		var addrs []string
		for range 3 {
			addrs = append(addrs, servertest.Redis(t, durable).Addr())
		}
		return "redlock://" + strings.Join(addrs, ",") + "?node_timeout=10s"
	},
	"postgres": func(t *testing.T) string { return servertest.Postgres(t).URL() },
	"mysql":    func(t *testing.T) string { return servertest.MySQL(t, servertest.MySQLConfig{}).URL() },
	"etcd": func(t *testing.T) string {
		return "etcd://" + servertest.Etcd(t, servertest.EtcdConfig{Members: 1}).Addrs()[0] + "/locks"
	},
	"zookeeper": func(t *testing.T) string {
		return "zk://" + servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0) + "/locks"
	},
}

// TestOpenLockClose is sequential because it counts the process's file descriptors.
func TestOpenLockClose(t *testing.T) {
	for name, start := range servers {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			defer debug.SetGCPercent(debug.SetGCPercent(-1)) // finalizers would close leaked connections
			before := openFiles(t)
			pprof.Do(t.Context(), pprof.Labels("store", name), func(ctx context.Context) { contend(ctx, t, url) })
			servertest.Eventually(t, servertest.Patience, "the connections to close", func() bool { return openFiles(t) <= before })
			servertest.Eventually(t, servertest.Patience, "the goroutines to exit", func() bool {
				runtime.GC() // each profile allocates over a megabyte
				var profile strings.Builder
				check(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
				return !strings.Contains(profile.String(), `"store":"`+name+`"`)
			})
		})
	}
}

// contend opens url twice, checks that both stores see the same lock, and closes them.
func contend(ctx context.Context, t *testing.T, url string) {
	ctx, cancel := context.WithTimeout(ctx, servertest.Patience)
	defer cancel()
	var lockers [2]*redlatch.Locker
	var options redlatch.Options
	for i := range lockers {
		opening, opened := context.WithCancel(ctx)
		store, err := stores.Open(opening, url, stores.Options{})
		opened() // the store outlives this context
		check(t, err)
		defer func() { check(t, errors.Join(store.Close(), store.Close())) }()
		lockers[i], err = redlatch.New(store, redlatch.Config{OnUnavailable: redlatch.Wait})
		check(t, err)
		defer func() { _ = lockers[i].Close(ctx) }()
		options.TTL = store.TTL()
	}
	_, err := lockers[0].Lock(ctx, "job", options)
	check(t, err)
	servertest.Eventually(t, servertest.Patience, "a response", func() bool {
		_, err = lockers[1].TryLock(ctx, "job", options)
		return !errors.Is(err, redlatch.ErrUnavailable)
	})
	if !errors.Is(err, redlatch.ErrHeld) {
		t.Errorf("TryLock = %v, want ErrHeld", err)
	}
}

func TestOptions(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{Password: "Sw0rd"})
	var password atomic.Value
	store, err := stores.Open(t.Context(), server.URL()+"?prefix=a:&ttl=2m", stores.Options{
		Configure:  func(options any) { options.(*redisstore.Options).Prefix += "b:" },
		OnPassword: func(p string) { password.Store(p) },
	})
	check(t, err)
	defer store.Close()
	if key := store.Store.(*redisstore.Store).Keys("job")[0].Key; key != "a:b:job" {
		t.Errorf("key = %q, want a:b:job", key)
	}
	if store.TTL() != 2*time.Minute || password.Load() != "Sw0rd" || strings.Contains(fmt.Sprintf("%v %#v", store, store), "Sw0rd") {
		t.Errorf("opened %#v with TTL %v and password %q", store, store.TTL(), password.Load())
	}
}

func TestOpenSucceedsWhileTheServerIsDown(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	server.Kill()
	for _, scheme := range []string{"redis", "redis+cluster", "postgres", "etcd", "zk"} {
		store, err := stores.Open(t.Context(), scheme+"://app:Sw0rd@"+server.Addr(), stores.Options{})
		check(t, err)
		check(t, store.Close())
	}
	store, err := stores.Open(t.Context(), "mysql://app:Sw0rd@"+server.Addr()+"/shop", stores.Options{})
	check(t, err)
	check(t, store.Close())
}

func openFiles(t *testing.T) int {
	files, err := os.ReadDir("/dev/fd")
	check(t, err)
	return len(files)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
