//go:build unix && proof

package stampede

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	_ "github.com/redlatch/redlatch/pgstore/pgurl"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
	"github.com/redlatch/redlatch/verify/client"
)

// A refresher is a process that refreshes one entry beside its own readers. It runs a phase for each
// line of its input, and responds with "ok" or an error. testdata/refresher.py is the same in Python.
//
// The cached value is the counter "row". The score "floor" is the highest row whose refresh or
// Forget has returned, so no later call may get a lower one.
const (
	phasePrime  = "prime"  // load the value
	phaseSteady = "steady" // write and refresh; each refresh waits for readers to make progress
	phaseForget = "forget" // write and refresh, and also write and forget

	refresherStore = "REDLATCH_TEST_REFRESHER" // set in subprocesses to the URL of the lock store

	root      = "../.."
	readers   = 8  // per process
	refreshes = 10 // per process and phase
	pause     = 20 * time.Millisecond
)

func TestRefreshesBesideReadersAndForget(t *testing.T) {
	if storeURL := os.Getenv(refresherStore); storeURL != "" {
		check(t, serveRefreshes(t.Context(), storeURL))
		return
	}
	binary := filepath.Join(t.TempDir(), "redlatch")
	build := exec.Command("go", "build", "-C", root+"/cmd/redlatch", "-o", binary, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the command: %v\n%s", err, out)
	}
	for name, startStore := range map[string]func(*testing.T) string{
		"redis":    func(t *testing.T) string { return servertest.Redis(t, servertest.RedisConfig{}).URL() },
		"postgres": func(t *testing.T) string { return servertest.Postgres(t).URL() },
	} {
		t.Run(name, func(t *testing.T) { testRefreshes(t, binary, startStore(t)) })
	}
}

func testRefreshes(t *testing.T, binary, storeURL string) {
	cacheAddr := servertest.Redis(t, servertest.RedisConfig{}).Addr()
	cache := redis.NewClient(client.Patient(&redis.Options{Addr: cacheAddr}))
	defer cache.Close()
	count := func(key string) int64 {
		n, err := cache.IncrBy(t.Context(), key, 0).Result()
		check(t, err)
		return n
	}
	config := filepath.Join(t.TempDir(), "config.toml")
	check(t, os.WriteFile(config, nil, 0o600))

	var all []*child
	for range processes / 2 {
		python := exec.Command(root+"/.ci/python", "run", "-B", "../verify/stampede/testdata/refresher.py",
			fmt.Sprint(readers), fmt.Sprint(refreshes), fmt.Sprint(pause.Seconds()), fmt.Sprint(processes*readers))
		for _, c := range []*exec.Cmd{python, exec.Command(os.Args[0], "-test.run=^TestRefreshesBesideReadersAndForget$")} {
			c.Env = append(os.Environ(), refresherStore+"="+storeURL, "CACHE_ADDR="+cacheAddr, "REDLATCH_BIN="+binary, "REDLATCH_CONFIG="+config)
			all = append(all, startChild(t, c))
		}
	}

	runPhase(t, phasePrime, all[:1]) // in Python, because cached does not keep a version of Go
	runPhase(t, phasePrime, all)
	runPhase(t, phaseSteady, all)
	t.Logf("steady: %d reads beside %d refreshes", count("reads"), count("refresh:loads"))
	if n := count("read:loads"); n != 1 {
		t.Errorf("readers ran %d loads, want only the first", n)
	}
	runPhase(t, phaseForget, all)
	t.Logf("in all: %d reads, %d refreshes and %d loads by readers", count("reads"), count("refresh:loads"), count("read:loads"))
	if got, want := count("refresh:loads"), int64(2*processes*refreshes); got != want {
		t.Errorf("refreshes ran %d loads, want %d", got, want)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// child is a running refresher.
type child struct {
	name string
	in   io.Writer
	out  *bufio.Scanner
}

func startChild(t *testing.T, c *exec.Cmd) *child {
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	check(t, err)
	out, err := c.StdoutPipe()
	check(t, err)
	check(t, c.Start())
	t.Cleanup(func() {
		in.Close()
		if err := c.Wait(); err != nil {
			t.Error(err)
		}
	})
	return &child{name: filepath.Base(c.Path), in: in, out: bufio.NewScanner(out)}
}

func runPhase(t *testing.T, phase string, children []*child) {
	for _, c := range children {
		fmt.Fprintln(c.in, phase)
	}
	for _, c := range children {
		if !c.out.Scan() || c.out.Text() != "ok" {
			t.Fatalf("%s, %s: %q", phase, c.name, c.out.Text())
		}
	}
}

type redisCache struct{ *redis.Client }

func (c redisCache) Get(ctx context.Context, key string) ([]byte, error) {
	value, err := c.Client.Get(ctx, key).Bytes()
	if errors.Is(err, redis.Nil) {
		return nil, nil
	}
	return value, err
}

func (c redisCache) Set(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	return c.Client.Set(ctx, key, value, ttl).Err()
}

type refresher struct {
	redis *redis.Client
	rows  *flight.Cached[int64]
	phase string
}

func serveRefreshes(ctx context.Context, storeURL string) error {
	store, err := stores.Open(ctx, storeURL, stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		return err
	}
	group, err := flight.New(locks, flight.Options{Stale: time.Hour})
	if err != nil {
		return err
	}
	r := &refresher{redis: redis.NewClient(client.Patient(&redis.Options{Addr: os.Getenv("CACHE_ADDR")}))}
	defer r.redis.Close()
	r.rows = flight.WithCache[int64](group, redisCache{r.redis})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		r.phase = lines.Text()
		response := "ok"
		if err := r.run(ctx); err != nil {
			response = strings.ReplaceAll(err.Error(), "\n", "; ")
		}
		fmt.Println(response)
	}
	return locks.Close(ctx)
}

func (r *refresher) run(ctx context.Context) error {
	if r.phase == phasePrime {
		return r.read(ctx)
	}
	var finished atomic.Bool
	var work sync.WaitGroup
	failures := make([]error, readers)
	for i := range failures {
		work.Go(func() {
			for !finished.Load() && failures[i] == nil {
				failures[i] = r.read(ctx)
				time.Sleep(pause)
			}
		})
	}
	err := r.write(ctx)
	finished.Store(true)
	work.Wait()
	return errors.Join(err, errors.Join(failures...))
}

func (r *refresher) read(ctx context.Context) error {
	floor, err := r.redis.ZIncrBy(ctx, "floor", 0, "row").Result()
	if err != nil {
		return err
	}
	got, err := r.rows.Do(ctx, "row", time.Hour, r.loadForReader)
	if err != nil {
		return err
	}
	if got < int64(floor) {
		return fmt.Errorf("a reader got row %d after row %v", got, floor)
	}
	return r.redis.Incr(ctx, "reads").Err()
}

func (r *refresher) write(ctx context.Context) error {
	for range refreshes {
		if err := r.update(ctx, r.refresh); err != nil {
			return err
		}
		if r.phase != phaseForget {
			continue
		}
		time.Sleep(pause / 2) // usually into the next refresh of another process
		if err := r.update(ctx, r.forget); err != nil {
			return err
		}
	}
	return nil
}

// update writes a new row, publishes it, and raises the floor.
func (r *refresher) update(ctx context.Context, publish func(ctx context.Context, row int64) error) error {
	row, err := r.redis.Incr(ctx, "row").Result()
	if err != nil {
		return err
	}
	if err := publish(ctx, row); err != nil {
		return err
	}
	return r.redis.ZAddGT(ctx, "floor", redis.Z{Score: float64(row), Member: "row"}).Err()
}

func (r *refresher) forget(ctx context.Context, _ int64) error { return r.rows.Forget(ctx, "row") }

func (r *refresher) refresh(ctx context.Context, row int64) error {
	got, err := r.rows.Refresh(ctx, "row", time.Hour, r.loadForRefresh)
	if err == nil && got < row {
		return fmt.Errorf("a refresh returned row %d after row %d", got, row)
	}
	return err
}

func (r *refresher) loadForReader(ctx context.Context) (int64, error) { return r.load(ctx, "read") }

// loadForRefresh checks only that refreshes do not overlap. A reader may load without the lock.
func (r *refresher) loadForRefresh(ctx context.Context) (int64, error) {
	running, err := r.redis.Incr(ctx, "refreshing").Result()
	if err != nil {
		return 0, err
	}
	defer r.redis.Decr(ctx, "refreshing")
	if running > 1 {
		return 0, errors.New("two refreshes overlap")
	}
	row, err := r.load(ctx, "refresh")
	if err == nil && r.phase == phaseSteady {
		err = r.awaitReads(ctx)
	}
	return row, err
}

func (r *refresher) load(ctx context.Context, caller string) (int64, error) {
	if err := r.redis.Incr(ctx, caller+":loads").Err(); err != nil {
		return 0, err
	}
	defer time.Sleep(pause)
	return r.redis.IncrBy(ctx, "row", 0).Result()
}

// awaitReads waits for more reads than can have been in flight. It would never return if readers
// waited for the refresh.
func (r *refresher) awaitReads(ctx context.Context) error {
	first, err := r.redis.Get(ctx, "reads").Int()
	for reads := first; err == nil && reads <= first+processes*readers; {
		time.Sleep(pause)
		reads, err = r.redis.Get(ctx, "reads").Int()
	}
	return err
}
