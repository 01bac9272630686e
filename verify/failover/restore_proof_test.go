//go:build unix && proof

package failover

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/schedule"
)

// A restartSetup starts servers. It returns the one that has the lock x, and a function that opens
// the store of a new process.
type restartSetup func(t *testing.T) (*servertest.RedisServer, func() (driver.Store, error))

func oneServer(open func(redis.UniversalClient) (driver.Store, error)) restartSetup {
	return func(t *testing.T) (*servertest.RedisServer, func() (driver.Store, error)) {
		server := servertest.Redis(t, servertest.RedisConfig{})
		return server, func() (driver.Store, error) {
			return open(closing(t, redis.NewClient(&redis.Options{Addr: server.Addr()})))
		}
	}
}

func closing(t *testing.T, c redis.UniversalClient) redis.UniversalClient {
	t.Cleanup(func() { _ = c.Close() })
	return c
}

var restartSetups = map[string]restartSetup{
	"defaults": oneServer(func(c redis.UniversalClient) (driver.Store, error) { return redisstore.New(c, redisstore.Options{}) }),
	"poll": oneServer(func(c redis.UniversalClient) (driver.Store, error) {
		return redisstore.New(c, redisstore.Options{Poll: true})
	}),
	"plain": oneServer(func(c redis.UniversalClient) (driver.Store, error) {
		return redisstore.NewPlain(c, redisstore.Options{})
	}),
	"sentinel": func(t *testing.T) (*servertest.RedisServer, func() (driver.Store, error)) {
		servers, _ := startPair(t)
		return servers.Master(), func() (driver.Store, error) {
			c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: servers.SentinelAddrs()})
			return redisstore.New(closing(t, c), redisstore.Options{})
		}
	},
	"cluster": func(t *testing.T) (*servertest.RedisServer, func() (driver.Store, error)) {
		cluster := servertest.Cluster(t, servertest.ClusterConfig{Replicas: -1, NodeTimeout: time.Hour})
		return cluster.Master("lock:x"), func() (driver.Store, error) {
			return redisstore.New(closing(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})), redisstore.Options{})
		}
	},
}

func lockerOn(t *testing.T, open func() (driver.Store, error)) *redlatch.Locker {
	t.Helper()
	store, err := open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	l, err := redlatch.New(store, redlatch.Config{OnUnavailable: redlatch.Wait})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

// The holder has 2 s to restore its lock, so this is a proof test. Its next renewal is far away.
func TestLockSurvivesARestartWithoutData(t *testing.T) {
	for name, setup := range restartSetups {
		for age, wait := range map[string]time.Duration{"young": 0, "old": time.Second} {
			if name == "plain" && wait == 0 {
				continue // without scripts, a waiter pauses only if a connection has failed
			}
			t.Run(name+"/"+age, func(t *testing.T) {
				t.Parallel()
				server, open := setup(t)
				o := redlatch.Options{TTL: time.Hour}
				holder, waiter := lockerOn(t, open), lockerOn(t, open)
				time.Sleep(2 * lines.UptimeError) // so that the uptime shows the processes to be older
				held, err := holder.Lock(t.Context(), "x", o)
				if err != nil {
					t.Fatal(err)
				}
				next := make(chan *redlatch.Held, 1)
				go func() {
					got, _ := waiter.Lock(t.Context(), "x", o)
					next <- got
				}()
				servertest.Eventually(t, servertest.Patience, "the waiter's claim", func() bool {
					q, err := holder.Inspect(t.Context(), "x")
					return name == "plain" || (err == nil && len(q.Waiters()) == 1) // plain mode has no queue
				})
				time.Sleep(wait) // the age of the hold
				server.Kill()
				time.Sleep(wait)
				server.Restart()

				select {
				case <-next:
					t.Fatal("the waiter acquired the lock beside its holder")
				case <-held.Context().Done():
					t.Fatal(context.Cause(held.Context()))
				case <-time.After(7 * time.Second): // beyond the waiter's pause, also on a Cluster
				}
				if err := held.Unlock(); err != nil {
					t.Fatal(err)
				}
				if got := <-next; got.Fence() <= held.Fence() {
					t.Errorf("fence %d after %d", got.Fence(), held.Fence())
				}
			})
		}
	}
}

// The longer outage outlasts the first call of Seal, whose background retries then reach the server.
func TestSealDuringARestartWithoutDataIsStored(t *testing.T) {
	for name, setup := range restartSetups {
		for _, outage := range []time.Duration{time.Second, lease.CallTimeout + time.Second} {
			t.Run(name+"/"+outage.String(), func(t *testing.T) {
				t.Parallel()
				server, open := setup(t)
				holder, waiter := lockerOn(t, open), lockerOn(t, open)
				time.Sleep(2 * lines.UptimeError) // so that the uptime shows the processes to be older
				held, err := holder.Lock(t.Context(), "x", redlatch.Options{TTL: time.Hour})
				if err != nil {
					t.Fatal(err)
				}
				waited := make(chan error, 1)
				go func() {
					_, err := waiter.Lock(t.Context(), "x", redlatch.Options{OnSeal: lease.SealFail})
					waited <- err
				}()
				time.Sleep(time.Second) // the age of the hold
				server.Kill()
				sealed := make(chan error, 1)
				go func() {
					err := held.Seal(time.Hour, "done")
					for errors.Is(err, redlatch.ErrUnavailable) && !errors.Is(err, redlatch.ErrLost) {
						err = held.Seal(time.Hour, "done")
					}
					sealed <- err
				}()
				time.Sleep(outage)
				server.Restart()

				if err := <-sealed; err != nil {
					t.Errorf("Seal = %v", err)
				}
				if err := <-waited; !errors.Is(err, redlatch.ErrSealed) {
					t.Errorf("the waiter got %v, want ErrSealed", err)
				}
			})
		}
	}
}

// The job ends before its process has noticed the restart. A scheduled job has two locks.
func TestJobThatEndsJustAfterARestartIsRecorded(t *testing.T) {
	quarterly := schedule.MustParse("0 0 1 */3 *", "UTC")
	for name, window := range map[string]once.Window{"every": once.Every(time.Hour), "schedule": once.Scheduled(quarterly)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, open := restartSetups["defaults"](t)
			run := func() error {
				_, err := once.Do(t.Context(), lockerOn(t, open), "x", window, once.Options{}, func(context.Context, *redlatch.Held) (string, error) {
					server.Restart()
					return "", nil
				})
				return err
			}
			if err := run(); err != nil {
				t.Fatal(err)
			}
			if err := run(); !errors.Is(err, once.ErrDone) {
				t.Errorf("the second call returned %v, want ErrDone", err)
			}
		})
	}
}

func TestHolderThatCannotRestoreIsTold(t *testing.T) {
	for name, o := range map[string]redlatch.Options{"reader": {Shared: true}, "permit": {Slots: 2}} {
		for _, setup := range []string{"defaults", "poll", "cluster"} {
			t.Run(name+"/"+setup, func(t *testing.T) {
				t.Parallel()
				server, open := restartSetups[setup](t)
				o := o
				o.TTL = time.Hour
				held, err := lockerOn(t, open).Lock(t.Context(), "x", o)
				if err != nil {
					t.Fatal(err)
				}
				server.Restart()
				servertest.Eventually(t, servertest.Patience, "the hold to end", func() bool { return held.Context().Err() != nil })
				if cause := context.Cause(held.Context()); !errors.Is(cause, redlatch.ErrLost) {
					t.Errorf("the hold ended with %v, want ErrLost", cause)
				}
			})
		}
	}
}
