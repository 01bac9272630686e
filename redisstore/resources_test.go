//go:build unix

package redisstore

import (
	"context"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
)

func TestWaitersShareConnectionsAndPolls(t *testing.T) {
	t.Parallel()
	const waiters = 50
	server := serve(t)
	acquire(t, withoutIndex(newStore(t, server.Addr(), Options{})), "n")
	s := withoutIndex(storeWith(t, &redis.Options{Addr: server.Addr(), PoolSize: 1, ClientName: "waiters"}, Options{}))
	began := time.Now()
	mustDo(t, server, "CONFIG", "RESETSTAT")
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	for range waiters {
		c := claim(long)
		st := join(t, s, "n", c, lease.Waiting)
		waiting.Go(func() {
			for err := error(nil); err == nil; {
				st, err = s.Wait(ctx, "n", c.ID, st.Rev)
			}
		})
	}
	pings := server.CommandStats()["ping"]
	eventually(t, "two pings of the subscription", func() bool { return server.CommandStats()["ping"] >= pings+2 })

	// The process may poll after it subscribes. A waiter polls only after ten seconds of silence.
	polls, took := server.CommandStats()["evalsha"]-waiters, time.Since(began)
	if most := 5 + waiters*int(took/(10*time.Second)); polls > most {
		t.Errorf("%d polls in %v, want at most %d", polls, took, most)
	}
	// There is one channel each for the process, its subscription and breaks.
	if channels := mustDo(t, server, "PUBSUB", "CHANNELS").([]any); len(channels) > 3 {
		t.Errorf("the process subscribes to %q", channels)
	}
	// The pool has one connection, and notifications, renewals and batches have one each.
	if n := strings.Count(mustDo(t, server, "CLIENT", "LIST").(string), "name=waiters "); n > 4 {
		t.Errorf("the process has %d connections, want at most 4", n)
	}
}

// An application may create a Store for each request, on one client.
func TestClosedStoreLeavesNothingInItsClient(t *testing.T) {
	t.Parallel()
	server := serve(t)
	client := clientOf(t, &redis.Options{Addr: server.Addr(), ClientName: "shared"})
	pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) {
		a, b := storeOver(t, client, Options{}), storeOver(t, client, Options{})
		exercise(t, a, b)
		a.Close()
		b.Close()
	})
	eventually(t, "all connections to be idle in the client's pools", func() bool {
		pools := client.PoolStats()
		open := strings.Count(mustDo(t, server, "CLIENT", "LIST").(string), "name=shared ")
		return open <= int(pools.IdleConns+pools.PipelineStats.IdleConns)
	})
	eventually(t, "the goroutines to exit", func() bool {
		var profile strings.Builder
		if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
			t.Fatal(err)
		}
		return !strings.Contains(profile.String(), `"test":"`+t.Name()+`"`)
	})
}
