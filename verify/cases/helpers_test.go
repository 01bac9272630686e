//go:build unix

package cases

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// startRedis starts a Redis server.
func startRedis(t *testing.T, args ...string) *servertest.RedisServer {
	t.Helper()
	return servertest.Redis(t, servertest.RedisConfig{Args: args})
}

// adminConn opens a connection, which stays usable after the server reaches maxclients.
func adminConn(t *testing.T, server *servertest.RedisServer) func(args ...string) {
	t.Helper()
	conn, err := servertest.Dial(server.Socket())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return func(args ...string) {
		t.Helper()
		if _, err := conn.Do(args...); err != nil {
			t.Fatalf("%q: %v", args, err)
		}
	}
}

// newRedisStore returns a Store with its own client.
func newRedisStore(t *testing.T, o *redis.Options, so redisstore.Options) *redisstore.Store {
	t.Helper()
	c := redis.NewClient(client.Patient(o))
	s, err := redisstore.New(c, so)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = s.Close()
		_ = c.Close()
	})
	return s
}

// defaultLocker returns a Locker with default settings and long timeouts.
func defaultLocker(t *testing.T, server *servertest.RedisServer) *redlatch.Locker {
	t.Helper()
	return locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{}), redlatch.Config{})
}

// lockerFactories maps each store to a function that sets it up and returns a constructor of
// Lockers that share it.
var lockerFactories = map[string]func(t *testing.T) (process func() *redlatch.Locker){
	"memstore": func(t *testing.T) func() *redlatch.Locker {
		s := memstore.New()
		return func() *redlatch.Locker { return locker(t, s, redlatch.Config{}) }
	},
	"filestore": func(t *testing.T) func() *redlatch.Locker {
		dir := t.TempDir()
		return func() *redlatch.Locker {
			s, err := filestore.New(dir, filestore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = s.Close() })
			return locker(t, s, redlatch.Config{})
		}
	},
	"redisstore": func(t *testing.T) func() *redlatch.Locker {
		server := startRedis(t)
		return func() *redlatch.Locker { return defaultLocker(t, server) }
	},
}

// forEachFactory runs the test on each store in real time.
func forEachFactory(t *testing.T, run func(t *testing.T, process func() *redlatch.Locker)) {
	t.Helper()
	for name, open := range lockerFactories {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, open(t))
		})
	}
}

// checkError checks that err matches kind and no other, and contains the given text.
func checkError(t *testing.T, err, kind error, message string) {
	t.Helper()
	mustBe(t, err, kind)
	if err != nil && !strings.Contains(err.Error(), message) {
		t.Errorf("the error does not contain %q: %v", message, err)
	}
}

// awaitLoss waits until the hold is lost and returns the error.
func awaitLoss(t *testing.T, held *redlatch.Held) *redlatch.LostError {
	t.Helper()
	select {
	case <-held.Context().Done():
	case <-time.After(testTimeout):
		t.Fatal("the hold was not lost")
	}
	var lost *redlatch.LostError
	if !errors.As(context.Cause(held.Context()), &lost) {
		t.Fatalf("the hold ended with %v", context.Cause(held.Context()))
	}
	return lost
}

// awaitClaims waits until the lock has n claims, including holders.
func awaitClaims(t *testing.T, l *redlatch.Locker, name string, n int) {
	t.Helper()
	servertest.Eventually(t, testTimeout, "the queue", func() bool {
		q, err := l.Inspect(t.Context(), name)
		return err == nil && len(q.Claims) == n
	})
}

// lockAsync calls Lock in a new goroutine.
func lockAsync(ctx context.Context, l *redlatch.Locker, name string, o redlatch.Options) <-chan lockResult {
	result := make(chan lockResult, 1)
	go func() {
		held, err := l.Lock(ctx, name, o)
		result <- lockResult{held, err}
	}()
	return result
}

type lockResult struct {
	held *redlatch.Held
	err  error
}

func awaitLock(t *testing.T, result <-chan lockResult) *redlatch.Held {
	t.Helper()
	select {
	case a := <-result:
		if a.err != nil {
			t.Fatal(a.err)
		}
		return a.held
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting for the lock")
	}
	return nil
}

// unlockBroken unlocks a broken hold. Unlock may succeed if the holder has not detected the break
// yet, because the seal has kept other clients out.
func unlockBroken(t *testing.T, held *redlatch.Held) {
	t.Helper()
	if err := held.Unlock(); err != nil && !errors.Is(err, redlatch.ErrLost) {
		t.Error(err)
	}
}
