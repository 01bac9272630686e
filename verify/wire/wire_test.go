//go:build unix

package wire

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	rsredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
	programs "github.com/redlatch/redlatch/verify/client"
)

// take tries to acquire key with another library. It returns a release function, or nil if the lock
// is held. Only Redlock libraries accept several servers.
type take func(t *testing.T, key string, addrs ...string) (release func())

type other struct {
	name   string
	prefix string // key prefix that makes redlatch use the library's keys
	take   take
}

// others lists the libraries that need no extra installation. node_proof_test.go adds the
// JavaScript ones.
var others = []other{
	{"redis-py", "lock:", takeRedisPy},
	{"redsync", "lock:", takeRedsync},
	{"redislock", "lock:", takeRedislock},
	{"rueidislock", "rueidislock:0:", takeRueidislock},
	{"SET NX PX", "lock:", takeRaw},
}

func TestExclusionWithOtherLibraries(t *testing.T) {
	for _, plain := range []bool{false, true} {
		for _, o := range others {
			name := o.name
			if plain {
				name += ", plain"
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				server := servertest.Redis(t, servertest.RedisConfig{})
				locks := locker(t, open(t, server.Addr(), redisstore.Options{Prefix: o.prefix}, plain))
				key := o.prefix + "orders/1"

				// Our lock excludes the other library until it is released.
				held, err := locks.TryLock(t.Context(), "orders/1", redlatch.Options{TTL: time.Hour})
				if err != nil {
					t.Fatal(err)
				}
				if o.take(t, key, server.Addr()) != nil {
					t.Fatal("other library acquired a lock held by redlatch")
				}
				if err := programs.Renew(t.Context(), held, time.Hour); err != nil {
					t.Fatalf("Renew after the other library's attempt: %v", err)
				}
				if err := held.Unlock(); err != nil {
					t.Fatal(err)
				}
				release := o.take(t, key, server.Addr())
				if release == nil {
					t.Fatal("other library cannot acquire a released lock")
				}

				// Its lock excludes us and is reported as foreign.
				_, err = locks.TryLock(t.Context(), "orders/1", redlatch.Options{})
				var refused *redlatch.HeldError
				if !errors.As(err, &refused) || refused.Holder == nil || refused.Holder.Foreign == "" {
					t.Fatalf("TryLock = %v, want a HeldError with a foreign holder", err)
				}
				// A waiter acquires the lock even though no notification is sent.
				got := make(chan error, 1)
				go func() {
					ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
					defer cancel()
					held, err := locks.Lock(ctx, "orders/1", redlatch.Options{Confirm: true})
					if err == nil {
						err = held.Unlock()
					}
					got <- err
				}()
				release()
				if err := <-got; err != nil {
					t.Errorf("Lock after the other library's release: %v", err)
				}
			})
		}
	}
}

// redlockClients lists the libraries that implement Redlock.
var redlockClients = map[string]take{"redsync": takeRedsync}

// A Redlock client and a quorum store on the same servers exclude each other.
func TestQuorumExclusionWithOtherLibraries(t *testing.T) {
	for name, take := range redlockClients {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var members []quorum.Member
			var addrs []string
			for range 3 {
				// Durable servers may vote immediately.
				s := servertest.Redis(t, servertest.RedisConfig{Remembers: true})
				members = append(members, quorum.Member{Name: s.Addr(), Store: open(t, s.Addr(), redisstore.Options{}, false)})
				addrs = append(addrs, s.Addr())
			}
			// Use a long timeout to tolerate a busy machine.
			store, err := quorum.New(members, quorum.Options{NodeTimeout: servertest.Patience})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { store.Close() })
			locks := locker(t, store)

			held, err := locks.TryLock(t.Context(), "n", redlatch.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if take(t, "lock:n", addrs...) != nil {
				t.Fatal("other library acquired a lock held by the quorum")
			}
			if err := held.Unlock(); err != nil {
				t.Fatal(err)
			}
			release := take(t, "lock:n", addrs...)
			if release == nil {
				t.Fatal("other library cannot acquire a released lock")
			}
			if _, err := locks.TryLock(t.Context(), "n", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
				t.Fatalf("TryLock = %v, want ErrHeld", err)
			}
			release()
			held, err = locks.TryLock(t.Context(), "n", redlatch.Options{})
			if err != nil {
				t.Fatalf("TryLock after the other library's release: %v", err)
			}
			if err := held.Unlock(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func open(t *testing.T, addr string, o redisstore.Options, plain bool) driver.Store {
	t.Helper()
	c := client(t, addr)
	var s driver.Store
	var err error
	if plain {
		s, err = redisstore.NewPlain(c, o)
	} else {
		s, err = redisstore.New(c, o)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func locker(t *testing.T, store driver.Store) *redlatch.Locker {
	t.Helper()
	return program(t, programs.Unhurried(store))
}

// program returns a Locker with the default timeouts.
func program(t *testing.T, store driver.Store) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), servertest.Patience)
		defer cancel()
		if err := l.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	return l
}

func client(t *testing.T, addr string) *redis.Client {
	c := redis.NewClient(programs.Patient(&redis.Options{Addr: addr, MaxRetries: -1})) // a retried SETNX would fail on its own key
	t.Cleanup(func() { c.Close() })
	return c
}

func takeRaw(t *testing.T, key string, addrs ...string) func() {
	c := client(t, addrs[0])
	ok, err := c.SetNX(t.Context(), key, "theirs", time.Hour).Result()
	if err != nil {
		t.Fatal(err)
	}
	if !ok {
		return nil
	}
	return func() { c.Del(context.Background(), key) }
}

func takeRedsync(t *testing.T, key string, addrs ...string) func() {
	var pools []rsredis.Pool
	for _, addr := range addrs {
		pools = append(pools, goredis.NewPool(client(t, addr)))
	}
	m := redsync.New(pools...).NewMutex(key, redsync.WithExpiry(time.Hour), redsync.WithTries(1))
	if err := m.TryLock(); err != nil {
		return nil
	}
	return func() {
		if ok, err := m.Unlock(); !ok || err != nil {
			t.Errorf("redsync's release: %v, %v", ok, err)
		}
	}
}

func takeRedislock(t *testing.T, key string, addrs ...string) func() {
	l, err := redislock.Obtain(t.Context(), client(t, addrs[0]), key, time.Hour, nil)
	if errors.Is(err, redislock.ErrNotObtained) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := l.Release(context.Background()); err != nil {
			t.Errorf("redislock's release: %v", err)
		}
	}
}

func takeRueidislock(t *testing.T, key string, addrs ...string) func() {
	locks, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{
			InitAddress: addrs, ConnWriteTimeout: servertest.Patience, Dialer: net.Dialer{Timeout: servertest.Patience},
		},
		KeyMajority: 1, KeyValidity: time.Hour,
		TryNextAfter: servertest.Patience, // the default of 20 ms is too short for a busy machine
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(locks.Close)
	_, cancel, err := locks.TryWithContext(t.Context(), strings.TrimPrefix(key, "rueidislock:0:"))
	if errors.Is(err, rueidislock.ErrNotLocked) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return cancel
}

func takeRedisPy(t *testing.T, key string, addrs ...string) func() {
	const script = `
import redis, sys
host, port = sys.argv[2].rsplit(":", 1)
lock = redis.Redis(host=host, port=int(port)).lock(sys.argv[1], timeout=3600)
if lock.acquire(blocking=False):
    print("taken", flush=True)
    sys.stdin.readline()
    lock.release()
else:
    print("refused", flush=True)
`
	python, err := testPython()
	if err != nil {
		t.Fatal(err)
	}
	return takeProcess(t, "redis-py", exec.Command(string(python), "-c", script, key, addrs[0]))
}

// testPython returns the interpreter of the Python tests, which has redis-py.
var testPython = sync.OnceValues(exec.Command("../../.ci/python", "run", "-c", "import sys; print(sys.executable, end='')").Output)

// takeProcess acquires a lock in a subprocess, which prints "taken" or "refused" and releases the
// lock when its input is closed. The process is killed after a timeout, because a client may retry
// connecting forever.
func takeProcess(t *testing.T, library string, cmd *exec.Cmd) func() {
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var output strings.Builder
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	late := time.AfterFunc(2*servertest.Patience, func() { _ = cmd.Process.Kill() })
	line, _ := bufio.NewReader(out).ReadString('\n')
	end := func() {
		defer late.Stop()
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v; stderr: %s", library, err, output.String())
		}
	}
	switch line {
	case "taken\n":
		return end
	case "refused\n":
		end()
		return nil
	}
	end()
	t.Fatalf("%s: unexpected output %q", library, line+output.String())
	return nil
}
