//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// The report used a million names. Far fewer suffice to show a leak per name.
func TestRS01NamesLeaveNothingBehind(t *testing.T) {
	const some, workers = 400, 4
	heap := func() int64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	run := func(t *testing.T, l *redlatch.Locker) {
		next := 0
		use := func() {
			var work sync.WaitGroup
			for w := range workers {
				from := next + w*some/workers
				work.Go(func() {
					for i := range some / workers {
						held, err := l.TryLock(t.Context(), fmt.Sprintf("names/%d", from+i), redlatch.Options{})
						if err != nil {
							t.Error(err)
							return
						}
						if err := held.Unlock(); err != nil {
							t.Error(err)
						}
					}
				})
			}
			work.Wait()
			next += some
		}
		use() // warms up maps and pools
		before := heap()
		use()
		const pools = 512 << 10 // a busy client opens more connections, and keeps their buffers
		servertest.Eventually(t, testTimeout, "less than 200 bytes to remain per name", func() bool { return heap()-before < pools+200*some })
		runtime.KeepAlive(l)
	}
	for name, open := range lockerFactories { // sequential, because the subtests share the heap
		t.Run(name, func(t *testing.T) { run(t, open(t)()) })
	}
}

func TestRS05LockerForEachRequestLeavesNothing(t *testing.T) {
	server := startRedis(t) // not parallel: goroutines are counted
	c := redis.NewClient(client.Patient(&redis.Options{Addr: server.Addr(), PoolSize: 2}))
	defer c.Close()
	request := func(i int) {
		s, err := redisstore.New(c, redisstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		l, err := redlatch.New(client.Unhurried(s), redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		held := mustLock(t, l, fmt.Sprint("n", i%3), redlatch.Options{})
		if err := client.Renew(t.Context(), held, 0); err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		next := lockAsync(ctx, l, held.Name(), redlatch.Options{})
		awaitClaims(t, l, held.Name(), 2)
		cancel()
		<-next
		if err := errors.Join(l.Close(t.Context()), s.Close()); err != nil {
			t.Error(err)
		}
	}
	connections := func() int { return strings.Count(servertest.MustDo(t, server, "CLIENT", "LIST").(string), "\n") }
	request(0)
	goroutines := runtime.NumGoroutine()
	for i := range 8 {
		request(i)
	}
	servertest.Eventually(t, testTimeout, "goroutines and connections to end", func() bool {
		// Every connection is idle in the client's pools, except the one that runs CLIENT LIST.
		pools := c.PoolStats()
		return runtime.NumGoroutine() <= goroutines+2 && connections() <= int(pools.IdleConns+pools.PipelineStats.IdleConns)+1
	})
	if keys := servertest.MustDo(t, server, "EVAL", `local n = 0
		for _, k in ipairs(redis.call('KEYS', '*')) do if redis.call('PTTL', k) == -1 then n = n + 1 end end
		return n`, "0"); keys != int64(0) {
		t.Errorf("%v keys have no expiry", keys)
	}
}

// In normal operation, a tracing hook sees no errors except one NOSCRIPT per script.
func TestRS07TracingSeesNoErrors(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	tracer := &tracingHook{}
	process := func() *redlatch.Locker {
		c := redis.NewClient(client.Patient(&redis.Options{
			Addr: server.Addr(), PoolSize: 5, ConnMaxLifetime: 20 * time.Millisecond,
			// Disabling the client library's optional commands is up to the application.
			DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		}))
		c.AddHook(tracer)
		t.Cleanup(func() { c.Close() })
		s, err := redisstore.New(c, redisstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return locker(t, s, redlatch.Config{})
	}
	a, b := process(), process()
	for i := range 2 {
		exerciseLock(t, a, b, fmt.Sprint("n", i))
	}
	tracer.mu.Lock()
	defer tracer.mu.Unlock()
	missing := 0
	for _, err := range tracer.errs {
		if strings.HasPrefix(err.Error(), "NOSCRIPT") {
			missing++
		} else if !errors.Is(err, context.DeadlineExceeded) { // possible on a busy machine
			t.Errorf("traced: %v", err)
		}
	}
	if missing > 10 { // five scripts, which two processes may load concurrently
		t.Errorf("%d scripts were missing", missing)
	}
}

// After a server restarts empty, each hold is reported lost exactly once.
func TestAfterAnEmptyRestartEachHoldIsLostOnce(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	var mu sync.Mutex
	losses := make(map[string]int)
	s := newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{})
	l := locker(t, s, redlatch.Config{Observer: redlatch.Observer{Lost: func(e redlatch.Event) {
		var lost *redlatch.LostError
		mu.Lock()
		defer mu.Unlock()
		losses[e.Name]++
		if !errors.As(e.Err, &lost) || lost.Loss.Why != lease.Vanished {
			t.Errorf("%q: %v", e.Name, e.Err)
		}
	}}})
	const holds = 100
	var all []*redlatch.Held
	for i := range holds {
		all = append(all, mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{TTL: renewedTTL}))
	}
	server.Restart()
	for _, held := range all {
		_ = awaitLoss(t, held)
	}
	servertest.Eventually(t, testTimeout, "all losses to be reported", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(losses) == holds
	})
	for _, held := range all {
		checkError(t, held.Unlock(), redlatch.ErrLost, "")
	}
	mu.Lock()
	for name, n := range losses {
		if n != 1 {
			t.Errorf("%q was lost %d times", name, n)
		}
	}
	mu.Unlock()
	// One renewal and one leave per hold, plus index updates and retries on a busy machine.
	if n := server.CommandStats()["evalsha"]; n > 10*holds {
		t.Errorf("%d calls for %d holds", n, holds)
	}
}
