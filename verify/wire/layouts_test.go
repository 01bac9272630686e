//go:build unix

package wire

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// layouts lists the key and value formats of libraries that the tests do not run, taken from their
// source. All use SET NX with an expiry and compare the value before deleting. Keep the list in
// sync with docs/migrating.md.
var layouts = []struct{ library, template, key, value string }{
	{"redlock-py", "lock:{name}", "lock:orders/1", "hT7xQ0aZk3LmPw9sVb2RcY"},
	{"redlock-rb", "lock:{name}", "lock:orders/1", "0d9f2c1e-5b7a-4c3d-8e6f-1a2b3c4d5e6f"},
	{"rslock", "lock:{name}", "lock:orders/1", "\x00\xff\x1b[31m\r\n\x80abcdefghi"}, // 20 arbitrary bytes
	{"python-redis-lock", "lock:{name}", "lock:orders/1", "c2VjcmV0IG9mIDE4IGJ5dGVz"},
	{"DistributedLock.Redis", "lock:{name}", "lock:orders/1", "web-1_4711_0d9f2c1e5b7a4c3d8e6f1a2b3c4d5e6f"},
	{"RedLock.net", "redlock:{name}", "redlock:orders/1", "0d9f2c1e-5b7a-4c3d-8e6f-1a2b3c4d5e6f"},
	{"pottery", "redlock:{name}", "redlock:orders/1", "0d9f2c1e-5b7a-4c3d-8e6f-1a2b3c4d5e6f"},
	{"Spring's RedisLockRegistry", "registry:{name}", "registry:orders/1", "0d9f2c1e-5b7a-4c3d-8e6f-1a2b3c4d5e6f"},
	{"ShedLock", "job-lock:default:{name}", "job-lock:default:orders/1", "ADDED:2026-12-17T06:00:00.123Z@web-1:0d9f2c1e-5b7a-4c3d-8e6f-1a2b3c4d5e6f"},
	{"a program's own", "app:{name}:lock", "app:orders/1:lock", "1"},
}

func TestForeignKeyLayouts(t *testing.T) {
	for _, l := range layouts {
		t.Run(l.library, func(t *testing.T) {
			t.Parallel()
			server := servertest.Redis(t, servertest.RedisConfig{})
			locks := locker(t, open(t, server.Addr(), redisstore.Options{KeyTemplate: l.template}, false))
			theirs := client(t, server.Addr())
			take := func() bool {
				t.Helper()
				ok, err := theirs.SetNX(t.Context(), l.key, l.value, time.Hour).Result()
				if err != nil {
					t.Fatal(err)
				}
				return ok
			}

			held, err := locks.TryLock(t.Context(), "orders/1", redlatch.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if take() {
				t.Fatal("other library acquired a lock held by redlatch")
			}
			if err := held.Unlock(); err != nil {
				t.Fatal(err)
			}
			if !take() {
				t.Fatal("other library cannot acquire a released lock")
			}
			_, err = locks.TryLock(t.Context(), "orders/1", redlatch.Options{})
			var refused *redlatch.HeldError
			if !errors.As(err, &refused) || refused.Holder == nil || refused.Holder.Foreign != l.value {
				t.Fatalf("TryLock = %v, want a HeldError with the foreign value", err)
			}
			if strings.ContainsAny(err.Error(), "\x00\x1b\r\n") {
				t.Errorf("foreign value is not escaped: %q", err)
			}
		})
	}
}

// Redisson stores a lock as a hash. The libraries exclude each other, but the second client gets an
// error instead of waiting.
func TestRedissonAndRedlatchRefuseEachOthersKeys(t *testing.T) {
	const thread = "8f14e45f-ceea-467f-a1d2-0c5b6e7a9b3c:42"
	server := servertest.Redis(t, servertest.RedisConfig{})
	locks, theirs := locker(t, open(t, server.Addr(), redisstore.Options{}, false)), client(t, server.Addr())
	held, err := locks.TryLock(t.Context(), "orders/1", redlatch.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := theirs.HIncrBy(t.Context(), "lock:orders/1", thread, 1).Err(); !redis.HasErrorPrefix(err, "WRONGTYPE") {
		t.Errorf("Redisson's acquire = %v, want WRONGTYPE", err)
	}
	if err := held.Unlock(); err != nil {
		t.Fatal(err)
	}
	theirs.HIncrBy(t.Context(), "lock:orders/1", thread, 1)
	theirs.PExpire(t.Context(), "lock:orders/1", time.Hour)
	if _, err := locks.TryLock(t.Context(), "orders/1", redlatch.Options{}); !errors.Is(err, redlatch.ErrConflict) || !strings.Contains(err.Error(), "held by Redisson") {
		t.Errorf("TryLock = %v, want ErrConflict naming Redisson", err)
	}
}
