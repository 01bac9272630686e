package bubble

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

var (
	seeds = flag.Int("seeds", defaultSeeds, "number of runs")
	first = flag.Uint64("first", 1, "first seed; 0 picks a random one")
)

const (
	processes  = 3
	goroutines = 3 // per process
	names      = 2
	ttl        = 3 * time.Second
	turns      = 8 // acquisitions per goroutine

	// bound is how long a lock may go unused while it has a waiter. It allows for one expiring
	// lease, one expiring unclaimed grant, and reconnection.
	bound = 2*ttl + 3*time.Second
)

func TestDriverInVirtualTime(t *testing.T) {
	client.Silence()
	from := *first
	if from == 0 {
		from = rand.Uint64() >> 1
	}
	var all tally
	for i := range *seeds {
		seed := from + uint64(i)
		synctest.Test(t, func(t *testing.T) {
			sc := &scenario{t: t, seed: seed}
			sc.run(nil)
			all.add(sc)
		})
	}
	t.Logf("%d runs from seed %d: %d calls, %d holds, %d lost, %d connections broken, %v of virtual time", *seeds, from, all.calls, all.holds, all.lost, all.broken, all.time.Round(time.Second))
	if all.holds < *seeds*10 || all.broken < *seeds || *seeds >= 10 && all.lost == 0 {
		t.Errorf("insufficient coverage: %+v", all)
	}
}

type tally struct {
	calls, holds, lost, broken int
	time                       time.Duration
}

func (a *tally) add(sc *scenario) {
	a.calls, a.holds, a.lost, a.broken = a.calls+sc.calls, a.holds+sc.holds, a.lost+sc.lost, a.broken+sc.broken
	a.time += time.Since(sc.began)
}

// scenario is one run in a synctest bubble.
type scenario struct {
	t     *testing.T
	seed  uint64
	quiet bool // count violations without failing the test
	began time.Time

	server *miniredis.Miniredis

	mu     sync.Mutex
	random *rand.Rand
	conns  []*conn
	held   map[string]map[*redlatch.Held]bool
	fences map[string]uint64
	freed  map[string]time.Time // when each lock became free
	waits  map[string]int
	tally
	faults int
}

func (sc *scenario) errorf(format string, args ...any) {
	sc.faults++
	if !sc.quiet {
		sc.t.Errorf("seed %d, after %v: %s", sc.seed, time.Since(sc.began), fmt.Sprintf(format, args...))
	}
}

func (sc *scenario) run(wrap func(driver.Store) driver.Store) {
	sc.began, sc.random = time.Now(), rand.New(rand.NewPCG(sc.seed, 0))
	sc.held, sc.fences = make(map[string]map[*redlatch.Held]bool), make(map[string]uint64)
	sc.freed, sc.waits = make(map[string]time.Time), make(map[string]int)
	sc.server = miniredis.NewMiniRedis()
	sc.server.ClockTTL(true)
	var workers, process sync.WaitGroup
	done := make(chan struct{})
	for p := range processes {
		// The pool is large enough that no command waits for a connection. Otherwise go-redis
		// reuses a pooled timer across bubbles.
		c := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1", PoolSize: 50, Dialer: sc.dial, MaxRetries: p - 1})
		store, err := redisstore.New(c, redisstore.Options{})
		if err != nil {
			sc.t.Fatal(err)
		}
		var s driver.Store = store
		if wrap != nil {
			s = wrap(s)
		}
		locks, err := redlatch.New(s, redlatch.Config{Owner: redlatch.Owner{Name: fmt.Sprint(p)}, OnUnavailable: redlatch.Wait})
		if err != nil {
			sc.t.Fatal(err)
		}
		for n := range goroutines {
			random := rand.New(rand.NewPCG(sc.seed, uint64(1+p*goroutines+n)))
			workers.Go(func() {
				for range turns {
					sc.turn(locks, random)
				}
			})
		}
		process.Go(func() {
			<-done
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if err := errors.Join(locks.Close(ctx), store.Close(), c.Close()); err != nil && wrap == nil {
				sc.t.Errorf("seed %d: closing: %v", sc.seed, err)
			}
		})
	}
	process.Go(func() { sc.breakConnections(done) })
	workers.Wait()
	close(done)
	process.Wait()
	sc.server.Close()
	time.Sleep(5 * time.Second) // let go-redis's background goroutines exit
}

// turn acquires, holds and releases a lock once.
func (sc *scenario) turn(locks *redlatch.Locker, random *rand.Rand) {
	name := fmt.Sprint("n", random.IntN(names))
	length := func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
	o := redlatch.Options{TTL: ttl, NoRenew: random.IntN(3) == 0, Confirm: random.IntN(3) == 0}
	ctx, cancel := context.WithTimeout(context.Background(), length(20*ttl))
	defer cancel()
	sc.begin(name)
	held, err := locks.Lock(ctx, name, o)
	sc.acquired(name, held)
	if err != nil {
		time.Sleep(length(ttl))
		return
	}
	end := time.NewTimer(length(3 * ttl))
	defer end.Stop()
	ticker := time.NewTicker(ttl / 10)
	defer ticker.Stop()
	for on := true; on; {
		sc.check(name)
		select {
		case <-ticker.C:
			continue
		case <-held.Context().Done():
		case <-end.C:
		}
		on = false
	}
	sc.released(name, held)
	if err := held.Unlock(); errors.Is(err, redlatch.ErrLost) {
		sc.mu.Lock()
		sc.lost++
		sc.mu.Unlock()
	}
}

func (sc *scenario) begin(name string) {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	sc.calls++
	if sc.waits[name]++; sc.waits[name] == 1 {
		sc.freed[name] = time.Now() // idle time counts only while there is a waiter
	}
}

// acquired checks that a new hold is the only valid one, has the highest fence, and was granted
// without excessive delay.
func (sc *scenario) acquired(name string, held *redlatch.Held) {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	if sc.waits[name]--; held == nil {
		return
	}
	sc.holds++
	if fence := held.Fence(); held.Valid() && fence <= sc.fences[name] {
		sc.errorf("%s: fence %d follows %d", name, fence, sc.fences[name])
	}
	sc.fences[name] = max(sc.fences[name], held.Fence())
	if len(sc.held[name]) == 0 && time.Since(sc.freed[name]) > bound {
		sc.errorf("%s: free for %v despite a waiter", name, time.Since(sc.freed[name]))
	}
	if sc.held[name] == nil {
		sc.held[name] = make(map[*redlatch.Held]bool)
	}
	sc.held[name][held] = true
	sc.overlap(name)
}

func (sc *scenario) released(name string, held *redlatch.Held) {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	delete(sc.held[name], held)
	sc.freed[name] = time.Now()
}

func (sc *scenario) check(name string) {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	sc.overlap(name)
}

func (sc *scenario) overlap(name string) {
	trusted := 0
	for held := range sc.held[name] {
		if held.Valid() {
			trusted++
		}
	}
	if trusted > 1 {
		sc.errorf("%s: %d simultaneous holders", name, trusted)
	}
}

// breakConnections randomly closes connections and delays responses.
func (sc *scenario) breakConnections(done <-chan struct{}) {
	for {
		select {
		case <-done:
			sc.late(0)
			return
		case <-time.After(sc.upTo(ttl)):
		}
		switch sc.pick(4) {
		case 0:
			sc.late(sc.upTo(ttl / 3))
		case 1:
			sc.late(0)
		default:
			sc.cut()
		}
	}
}

func (sc *scenario) pick(n int) int {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	return sc.random.IntN(n)
}

func (sc *scenario) upTo(most time.Duration) time.Duration { return time.Duration(sc.pick(int(most))) }

func (sc *scenario) cut() {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	if len(sc.conns) == 0 {
		return
	}
	i := sc.random.IntN(len(sc.conns))
	c := sc.conns[i]
	sc.conns = append(sc.conns[:i], sc.conns[i+1:]...)
	sc.broken++
	c.cut()
}

func (sc *scenario) late(by time.Duration) {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	for _, c := range sc.conns {
		c.late = by
	}
}

// conn is a connection that can delay responses. Requests are not delayed.
//
// The bubble's clock stops if a goroutine waits for a mutex whose owner sleeps, so responses are
// read immediately and buffered. For the same reason, new connections have no delay: go-redis holds
// a mutex while it subscribes.
type conn struct {
	sc     *scenario
	client net.Conn
	server net.Conn
	late   time.Duration // guarded by g.mu
}

// chunk is response data and its delivery time.
type chunk struct {
	bytes []byte
	at    time.Time
}

func (sc *scenario) dial(context.Context, string, string) (net.Conn, error) {
	server, err := sc.server.Dial()
	if err != nil {
		return nil, err
	}
	mine, ours := net.Pipe()
	c := &conn{sc: sc, client: ours, server: server}
	chunks := make(chan chunk, 10_000)
	go func() {
		_, _ = io.Copy(server, ours)
		c.cut()
	}()
	go func() {
		defer close(chunks)
		for {
			b := make([]byte, 4096)
			n, err := server.Read(b)
			if err != nil {
				return
			}
			chunks <- chunk{b[:n], time.Now().Add(c.delay())}
		}
	}()
	go func() {
		for p := range chunks {
			time.Sleep(time.Until(p.at))
			if _, err := ours.Write(p.bytes); err != nil {
				break
			}
		}
		c.cut()
	}()
	sc.mu.Lock()
	defer sc.mu.Unlock()

	sc.conns = append(sc.conns, c)
	return mine, nil
}

func (c *conn) delay() time.Duration {
	c.sc.mu.Lock()
	defer c.sc.mu.Unlock()

	return c.late
}

func (c *conn) cut() {
	_ = c.client.Close()
	_ = c.server.Close()
}
