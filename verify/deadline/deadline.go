//go:build unix

// Package deadline pauses a Redis server with SIGSTOP, measures when calls with a deadline return,
// and checks what they leak once the server resumes.
//
// A leak is a held lock or a queue entry. The highest ticket and the tombstones that reject late
// joins are kept by design.
package deadline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/quantile"
)

// Config configures a run.
type Config struct {
	Calls  int // total number of calls
	Seed   uint64
	Within time.Duration // time allowed for cleanup after the server resumes; default [Clear]

	wrap func(driver.Store) driver.Store // if set, injects a bug
}

const (
	// Deadline is the timeout of every call.
	Deadline = 100 * time.Millisecond

	// Clear is the default time allowed for cleanup after the server resumes.
	Clear = 200 * time.Millisecond

	watched = 2 * Clear // how long to watch for a leak to reappear

	ttl = time.Hour // long enough that expiry cannot hide a leak
)

// Result is the outcome of a run.
type Result struct {
	Took   map[string]quantile.Spread // by kind of call
	All    quantile.Spread
	Gone   quantile.Spread // from resuming the server to the last observed leak
	Faults []string
}

func (r Result) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "calls with a deadline of %v to a stopped server: %v\n", Deadline, r.All)
	for _, kind := range slices.Sorted(maps.Keys(r.Took)) {
		fmt.Fprintf(&b, "  %-18s %v\n", kind, r.Took[kind])
	}
	fmt.Fprintf(&b, "cleanup time: %v\n", r.Gone)
	fmt.Fprintf(&b, "%d faults\n", len(r.Faults))
	for _, f := range r.Faults {
		fmt.Fprintln(&b, f)
	}
	return b.String()
}

// run is the state of a run.
type run struct {
	server *servertest.RedisServer
	within time.Duration
	wrap   func(driver.Store) driver.Store
	random *rand.Rand
	holder *client.Client // holds the contended locks
	warm   *client.Client // already connected and subscribed when the server stops

	names int
	keys  map[string]any // expected value of each lock key

	mu     sync.Mutex
	took   map[string][]time.Duration
	gone   []time.Duration
	faults []string
}

// Run stops the server repeatedly, making one call of each kind per stop.
func Run(ctx context.Context, cfg Config) (Result, error) {
	server, err := servertest.StartRedis(ctx, servertest.RedisConfig{})
	if err != nil {
		return Result{}, err
	}
	defer server.Close()
	client.Silence()
	r := &run{
		server: server, within: cmp.Or(cfg.Within, Clear), wrap: cfg.wrap, random: rand.New(rand.NewPCG(cfg.Seed, 0)),
		keys: make(map[string]any), took: make(map[string][]time.Duration),
	}
	if r.holder, err = client.New(server.Addr(), "holder", nil); err != nil {
		return Result{}, err
	}
	defer r.holder.Close()
	if r.warm, err = client.New(server.Addr(), "warm", cfg.wrap); err != nil {
		return Result{}, err
	}
	defer r.warm.Close()
	for calls := 0; calls < cfg.Calls; {
		n, err := r.stop(ctx)
		if err != nil {
			return Result{}, err
		}
		calls += n
	}
	res := Result{Took: make(map[string]quantile.Spread), Gone: quantile.Of(r.gone), Faults: r.faults}
	var all []time.Duration
	for kind, took := range r.took {
		res.Took[kind] = quantile.Of(took)
		all = append(all, took...)
	}
	res.All = quantile.Of(all)
	return res, nil
}

// call is one kind of call, bound to a client.
type call struct {
	kind string
	f    func(ctx context.Context) error
}

func (c call) within(ctx context.Context, limit time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	err := c.f(ctx)
	return time.Since(began), err
}

// stop pauses the server, makes one call of each kind, resumes the server and checks for leaks.
func (r *run) stop(ctx context.Context) (int, error) {
	clear(r.keys)
	cold, err := client.New(r.server.Addr(), "cold", r.wrap)
	if err != nil {
		return 0, err
	}
	defer cold.Close()
	calls, cleanup, err := r.calls(ctx, cold)
	if err != nil {
		return 0, err
	}
	r.server.Stop()
	var work sync.WaitGroup
	for _, c := range calls {
		work.Go(func() { r.measure(ctx, c) })
	}
	work.Wait()
	// Some pauses end before the first attempt to withdraw an abandoned claim times out.
	rest := []time.Duration{0, 150 * time.Millisecond, 1300 * time.Millisecond}[r.random.IntN(3)]
	err = client.Pause(ctx, rest)
	r.server.Continue()
	if err != nil {
		return 0, err
	}
	if err := r.watchLeaks(ctx, rest); err != nil {
		return 0, err
	}
	return len(calls), cleanup()
}

// calls acquires the locks needed for one stop and returns the calls and a cleanup function.
func (r *run) calls(ctx context.Context, cold *client.Client) ([]call, func() error, error) {
	var helds []*redlatch.Held
	taken := func(c *client.Client) (string, *redlatch.Held, error) {
		name := r.name()
		ctx, cancel := context.WithTimeout(ctx, servertest.Patience)
		defer cancel()
		held, err := client.Lock(ctx, c.Locks, name, redlatch.Options{TTL: ttl})
		if err != nil {
			return "", nil, err
		}
		helds = append(helds, held)
		r.keys["lock:"+name] = held.Token()
		return name, held, nil
	}
	var calls []call
	for who, c := range map[string]*client.Client{"warm": r.warm, "cold": cold} {
		busy, _, err := taken(r.holder)
		if err != nil {
			return nil, nil, err
		}
		calls = append(calls,
			call{"Lock, " + who, lock(c, r.name())},
			call{"Lock held, " + who, lock(c, busy)},
			call{"TryLock, " + who, func(ctx context.Context) error {
				_, err := c.Locks.TryLock(ctx, r.name(), redlatch.Options{TTL: ttl})
				return err
			}},
			call{"Do, " + who, func(ctx context.Context) error {
				return c.Locks.Do(ctx, r.name(), redlatch.Options{TTL: ttl}, func(context.Context, *redlatch.Held) error { return nil })
			}},
			call{"LockAll, " + who, func(ctx context.Context) error {
				_, err := c.Locks.LockAll(ctx, []string{r.name(), busy}, redlatch.Options{TTL: ttl})
				return err
			}},
			call{"Inspect, " + who, func(ctx context.Context) error {
				_, err := c.Locks.Inspect(ctx, busy)
				return err
			}},
		)
	}
	_, mine, err := taken(r.warm)
	if err != nil {
		return nil, nil, err
	}
	waited, _, err := taken(r.holder)
	if err != nil {
		return nil, nil, err
	}
	calls = append(calls,
		call{"Renew, warm", func(ctx context.Context) error { return mine.Renew(ctx, 2*ttl) }},
		call{"Lock held, MaxWait", func(ctx context.Context) error {
			_, err := r.warm.Locks.Lock(context.WithoutCancel(ctx), waited, redlatch.Options{TTL: ttl, MaxWait: Deadline})
			return err
		}},
	)
	return calls, func() error {
		var errs []error
		for _, held := range helds {
			errs = append(errs, client.Unlock(held))
		}
		return errors.Join(errs...)
	}, nil
}

func lock(c *client.Client, name string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.Locks.Lock(ctx, name, redlatch.Options{TTL: ttl})
		return err
	}
}

func (r *run) name() string {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.names++
	return fmt.Sprintf("orders/%d", r.names)
}

func (r *run) measure(ctx context.Context, c call) {
	took, err := c.within(ctx, Deadline)
	for tries := 1; tries < 5 && err != nil && !errors.Is(err, redlatch.ErrUnavailable) && errors.Is(err, context.DeadlineExceeded); tries++ {
		took, err = c.within(ctx, Deadline) // a stall consumed the deadline before the request was sent
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.took[c.kind] = append(r.took[c.kind], took)
	if !errors.Is(err, redlatch.ErrUnavailable) {
		r.faults = append(r.faults, fmt.Sprintf("%s on a stopped server = %v, want ErrUnavailable", c.kind, err))
	}
}

// watchLeaks polls the resumed server and records when it last had a leak.
func (r *run) watchLeaks(ctx context.Context, stopped time.Duration) error {
	began := time.Now()
	var dirty time.Duration
	var what string
	for time.Since(began) < dirty+watched && dirty <= r.within {
		left, err := r.left()
		if err != nil {
			return err
		}
		if left != "" {
			dirty, what = time.Since(began), left
		}
		if err := client.Pause(ctx, 2*time.Millisecond); err != nil {
			return err
		}
	}
	r.gone = append(r.gone, dirty)
	if dirty > r.within {
		r.faults = append(r.faults, fmt.Sprintf("leak %v after the server resumed (extra pause %v): %s",
			dirty.Round(time.Millisecond), stopped, what))
	}
	return nil
}

// left describes one leaked lock or queue entry, or returns "".
func (r *run) left() (string, error) {
	reply, err := r.server.Do("KEYS", "lock:*")
	if err != nil {
		return "", err
	}
	keys, _ := reply.([]any)
	for _, k := range keys {
		key, _ := k.(string)
		switch {
		case strings.HasPrefix(key, "lock:orders/"):
			value, err := r.server.Do("GET", key)
			if err != nil {
				return "", err
			}
			if want, ok := r.keys[key]; value != nil && (!ok || value != want) {
				return fmt.Sprintf("the lock %s = %v", key, value), nil
			}
		case strings.HasSuffix(key, "\x02q"):
			queue, err := r.server.Do("ZRANGE", key, "0", "-1")
			if err != nil {
				return "", err
			}
			if waiting, _ := queue.([]any); len(waiting) > 0 {
				return fmt.Sprintf("waiting in %q: %v", key, waiting), nil
			}
		}
	}
	return "", nil
}
