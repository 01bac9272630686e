//go:build unix

package redisurl

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/stores"
)

func TestConnectionLimit(t *testing.T) {
	t.Parallel()
	var config servertest.RedisConfig
	limits := []int{1, 2, 3, 4}
	for _, limit := range limits { // a user for each limit identifies its connections
		config.Lines = append(config.Lines, fmt.Sprintf("user app%d on nopass ~* &* +@all", limit))
	}
	topologies := map[string]func(t *testing.T) (location string, servers []*servertest.RedisServer){
		"redis": func(t *testing.T) (string, []*servertest.RedisServer) {
			server := servertest.Redis(t, config)
			return server.Addr(), []*servertest.RedisServer{server}
		},
		"redis+sentinel": func(t *testing.T) (string, []*servertest.RedisServer) {
			r := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, Sentinels: 1, DownAfter: servertest.Patience, Redis: config})
			return r.SentinelAddrs()[0] + "/" + servertest.Service, r.Nodes
		},
		"redis+cluster": func(t *testing.T) (string, []*servertest.RedisServer) {
			c := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: servertest.Patience, Redis: config})
			return strings.Join(c.Addrs(), ","), c.Nodes
		},
		"redlock": func(t *testing.T) (string, []*servertest.RedisServer) {
			voter := servertest.RedisConfig{Lines: config.Lines, Remembers: true}
			a, b, c := servertest.Redis(t, voter), servertest.Redis(t, voter), servertest.Redis(t, voter)
			return a.Addr() + "," + b.Addr() + "," + c.Addr(), []*servertest.RedisServer{a, b, c}
		},
	}
	for scheme, start := range topologies {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			location, servers := start(t)
			for _, limit := range limits {
				for _, plain := range []bool{false, true} {
					t.Run(fmt.Sprintf("limit=%d,plain=%t", limit, plain), func(t *testing.T) {
						user, rest := fmt.Sprint("app", limit), fmt.Sprintf("%s?plain=%t", location, plain)
						limited := fmt.Sprintf("%s://%s:x@%s&max_connections=%d", scheme, user, rest, limit)
						contend(t, newLocker(t, limited), newLocker(t, scheme+"://"+rest))
						for _, server := range servers {
							// Idle connections stay open, so this is the most that were in use.
							clients := servertest.MustDo(t, server, "CLIENT", "LIST").(string)
							if n := strings.Count(clients, " user="+user+" "); n > limit {
								t.Errorf("%s has %d connections", server.Addr(), n)
							}
						}
					})
				}
			}
		})
	}
}

func newLocker(t *testing.T, url string) *redlatch.Locker {
	t.Helper()
	store, err := stores.Open(t.Context(), url, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	locker, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locker.Close(context.Background()) })
	return locker
}

// contend makes every Locker acquire, renew and release the same names, all at once.
func contend(t *testing.T, lockers ...*redlatch.Locker) {
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	var holders [16]atomic.Int32
	var wg sync.WaitGroup
	for i := range holders {
		work := func(ctx context.Context, held *redlatch.Held) error {
			defer holders[i].Add(-1)
			if holders[i].Add(1) > 1 {
				t.Errorf("%s has two holders", held.Name())
			}
			return held.Renew(ctx, time.Minute)
		}
		for _, locker := range lockers {
			wg.Go(func() {
				if err := locker.Do(ctx, fmt.Sprint("orders/", i), redlatch.Options{}, work); err != nil {
					t.Error(err)
				}
			})
		}
	}
	wg.Wait()
}
