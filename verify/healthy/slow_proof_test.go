//go:build unix && proof

package healthy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"

	_ "github.com/redlatch/redlatch/mysqlstore/mysqlurl"
)

// A condition describes a network that is slow or forgetful, but not down.
type condition struct {
	name  string
	delay time.Duration // of each response
	drop  func(*path)   // drops the open connections without telling the client; may be nil
	idle  time.Duration // how long they have been idle when the next acquisition starts

	connectDelay time.Duration // replaces delay while the processes connect
	slowHandoff  bool          // connectDelay applies to the handoff too
	slowRenewal  bool          // and to the first renewal, which opens connections of its own
}

var conditions = []condition{
	{name: "30ms", delay: 30 * time.Millisecond},
	{name: "300ms", delay: 300 * time.Millisecond},
	{name: "1.5s", delay: 1500 * time.Millisecond},
	{name: "reset on use", drop: func(p *path) { p.ResetOnUse() }},
	{name: "packets dropped", drop: func(p *path) { p.replace() }, idle: 75 * time.Second},
}

// A path leads to a server.
type path struct {
	*servertest.Link

	replace func() // see replaceable
}

// A service starts a store's servers. Its result returns a URL that reaches them through route.
type service func(*testing.T) func(t *testing.T, route func(addr string) *path) (url string)

var services = map[string]service{
	"redis":       single(func(t *testing.T) (string, string) { return redisAddr(t), "redis://%s" }),
	"plain redis": single(func(t *testing.T) (string, string) { return redisAddr(t), "redis://%s?plain=true" }),
	"sentinel":    sentinelService,
	"cluster":     clusterService,
	"redlock":     redlockService,
	"postgres":    single(func(t *testing.T) (string, string) { return servertest.Postgres(t).Addr(), postgresURL("%s") }),
	"mysql": single(func(t *testing.T) (string, string) {
		return servertest.MySQL(t, servertest.MySQLConfig{}).Addr(), "mysql://root@%s/test"
	}),
	"etcd": single(func(t *testing.T) (string, string) {
		return servertest.Etcd(t, servertest.EtcdConfig{Members: 1}).Addrs()[0], "etcd://%s"
	}),
	"zookeeper": single(func(t *testing.T) (string, string) {
		return servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0), "zk://%s"
	}),
}

// connectLimits has the documented delays up to which a new connection and its first call fit in one
// call's time, for the stores that need too many round trips for every condition.
var connectLimits = map[string]time.Duration{
	"plain redis": 750 * time.Millisecond,
	"cluster":     400 * time.Millisecond,
	"redlock":     750 * time.Millisecond,
	"postgres":    750 * time.Millisecond,
	"mysql":       500 * time.Millisecond,
	"etcd":        750 * time.Millisecond,
	"zookeeper":   400 * time.Millisecond,
}

// slowHandoffs has the stores whose handoffs have the same limit.
var slowHandoffs = map[string]bool{"cluster": true, "postgres": true, "etcd": true}

func TestSlowIsNotDown(t *testing.T) {
	client.Silence()
	var rows []func()
	for name, start := range services {
		connect := start(t)
		for _, c := range conditions {
			c.connectDelay = min(c.delay, cmp.Or(connectLimits[name], c.delay))
			c.slowHandoff = slowHandoffs[name]
			c.slowRenewal = name == "cluster" && c.connectDelay < c.delay
			var paths []*path
			url := connect(t, func(addr string) *path {
				addr, replace := replaceable(t, addr)
				paths = append(paths, &path{servertest.NewLink(t, addr, c.connectDelay/2), replace})
				return paths[len(paths)-1]
			})
			rows = append(rows, func() { t.Run(name+"/"+c.name, func(t *testing.T) { checkCondition(t, url, c, paths) }) })
		}
	}
	var work sync.WaitGroup // t.Parallel would limit the rows, which mostly wait, to one per CPU
	for _, row := range rows {
		work.Go(row)
		time.Sleep(200 * time.Millisecond) // spreads the load
	}
	work.Wait()
}

// checkCondition runs a holder, a waiter and a host that must see no outage, each with its own connections.
func checkCondition(t *testing.T, url string, c condition, paths []*path) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*servertest.Patience)
	defer cancel()
	name := strings.ReplaceAll(c.name, " ", "-")
	o := redlatch.Options{StopMargin: stopMargin, RetryFor: 10 * time.Second} // the command's defaults
	began := time.Now()
	held, err := newLocker(t, openURL(t, url)).Lock(ctx, name, o)
	must(t, err)
	t.Logf("a new process acquired the lock in %v", time.Since(began))

	other := newLocker(t, openURL(t, url))
	mustNotFallBack := func(when string) {
		if _, err := other.Lock(ctx, name, redlatch.Options{MaxWait: 250 * time.Millisecond}); err == nil || driver.Outage(err) {
			t.Fatalf("%s, a short wait = %v, want an error that permits no fallback", when, err)
		}
		if _, err := other.TryLock(ctx, name, redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Fatalf("%s, TryLock = %v, want ErrHeld", when, err)
		}
	}
	mustNotFallBack("at first")

	waiting, served := make(chan struct{}), make(chan error, 1)
	waiter, err := redlatch.New(openURL(t, url), redlatch.Config{Observer: redlatch.Observer{Waiting: func(redlatch.Event) { close(waiting) }}})
	must(t, err)
	t.Cleanup(func() { _ = waiter.Close(context.Background()) }) // Do reports the release
	go func() {
		served <- waiter.Do(ctx, name, redlatch.Options{RetryFor: o.RetryFor}, func(_ context.Context, next *redlatch.Held) error {
			awaitRenewals(next, time.Now().Add(redlatch.DefaultTTL))
			return nil
		})
	}()
	select {
	case <-waiting:
	case err := <-served:
		t.Fatalf("the waiter did not wait: %v", err)
	}

	if c.slowRenewal {
		awaitRenewals(held, held.Until())
	}
	for _, p := range paths {
		p.SetLatency(c.delay / 2)
		if c.drop != nil {
			c.drop(p)
		}
	}
	awaitRenewals(held, time.Now().Add(max(c.idle, redlatch.DefaultTTL/2)+redlatch.DefaultTTL))
	if c.connectDelay == c.delay {
		mustNotFallBack("later")
	}
	for _, p := range paths {
		if c.slowHandoff {
			p.SetLatency(c.connectDelay / 2)
		}
	}
	if err := held.Unlock(); err != nil {
		t.Errorf("the holder: %v", err)
	}
	if err := <-served; err != nil {
		t.Errorf("the waiter: %v", err)
	}
}

// awaitRenewals returns when held is trusted beyond goal, or is lost.
func awaitRenewals(held *redlatch.Held, goal time.Time) {
	for held.Valid() && !held.Until().After(goal) {
		time.Sleep(100 * time.Millisecond)
	}
}

func newLocker(t *testing.T, store driver.Store) *redlatch.Locker {
	locks, err := redlatch.New(store, redlatch.Config{})
	must(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) }) // the test has checked its releases
	return locks
}

func redisAddr(t *testing.T) string { return servertest.Redis(t, servertest.RedisConfig{}).Addr() }

// single is a service with one server, which has been used before.
func single(start func(*testing.T) (addr, format string)) service {
	return func(t *testing.T) func(*testing.T, func(string) *path) string {
		addr, format := start(t)
		held, err := newLocker(t, openURL(t, fmt.Sprintf(format, addr))).Lock(t.Context(), "first", redlatch.Options{RetryFor: servertest.Patience})
		must(t, err)
		must(t, held.Unlock())
		return func(_ *testing.T, route func(string) *path) string { return fmt.Sprintf(format, route(addr).Addr()) }
	}
}

// sentinelService routes the connections to the master, but not those to the Sentinel.
func sentinelService(t *testing.T) func(*testing.T, func(string) *path) string {
	sentinel := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Hour}).Sentinels[0]
	master := redisAddr(t)
	return func(t *testing.T, route func(string) *path) string {
		port := strconv.Itoa(route(master).Port())
		tell(t, sentinel, "SENTINEL", "MONITOR", "at"+port, "127.0.0.1", port, "2")
		return "redis+sentinel://" + sentinel.Addr() + "/at" + port
	}
}

// clusterService starts a cluster of one node for each URL, because a node announces its address.
func clusterService(*testing.T) func(*testing.T, func(string) *path) string {
	return func(t *testing.T, route func(string) *path) string {
		node := servertest.Cluster(t, servertest.ClusterConfig{Masters: 1, Replicas: -1}).Master("any")
		p := route(node.Addr())
		tell(t, node, "CONFIG", "SET", "cluster-announce-ip", "127.0.0.1", "cluster-announce-port", strconv.Itoa(p.Port()))
		return "redis+cluster://" + p.Addr()
	}
}

func redlockService(t *testing.T) func(*testing.T, func(string) *path) string {
	var servers []string
	for range 3 {
		servers = append(servers, servertest.Redis(t, servertest.RedisConfig{Remembers: true}).Addr())
	}
	return func(_ *testing.T, route func(string) *path) string {
		var hosts []string
		for _, addr := range servers {
			hosts = append(hosts, route(addr).Addr())
		}
		return "redlock://" + strings.Join(hosts, ",")
	}
}
