//go:build unix

package cases

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

func TestNM01LongNamesWorkOrAreRejectedWithTheLimit(t *testing.T) {
	t.Parallel()
	forEachFactory(t, func(t *testing.T, process func() *redlatch.Locker) {
		a, b := process(), process()
		for _, n := range []int{1, 40, 128, lease.MaxName - 1, lease.MaxName} {
			for _, letter := range []string{"x", "X", "/", "é"} { // some are escaped in file names
				name := "a" + strings.Repeat(letter+"b", n)
				name = strings.ToValidUTF8(name[:n], "")
				if strings.HasSuffix(name, "/") {
					name = name[:len(name)-1] + "c"
				}
				held := mustLock(t, a, name, redlatch.Options{})
				_, err := b.TryLock(t.Context(), name, redlatch.Options{})
				checkError(t, err, redlatch.ErrHeld, "")
				mustUnlock(t, held)
			}
		}
		for _, n := range []int{lease.MaxName + 1, 255, 256, 4096, 65536, 1 << 20} {
			_, err := a.TryLock(t.Context(), strings.Repeat("x", n), redlatch.Options{})
			checkError(t, err, redlatch.ErrInvalid, fmt.Sprintf("has %d bytes, but the limit is %d", n, lease.MaxName))
		}
		for name, err := range a.Names(t.Context(), "") {
			t.Errorf("left behind: %q, %v", name, err)
		}
	})
}

func TestNM02NamesThatDifferInOneByteAreTwoLocks(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("É", lease.MaxName/2-1)
	checkDistinct(t, [][2]string{
		{"a" + long + "y", "a" + long + "z"},
		{"a" + long + "y", "b" + long + "y"},
		{strings.Repeat("x", lease.MaxName), strings.Repeat("x", lease.MaxName-1)},
	})
}

func TestNM03NamesAreNotFolded(t *testing.T) {
	t.Parallel()
	checkDistinct(t, [][2]string{
		{"a/b/c", "a_b/c"}, {"a:b", "a_b"}, {"A", "a"}, {"\u00e9", "e\u0301"}, {"a%2Fb", "a/b"}, {".", ".."}, {"a/..", "a"},
		{"a.", "a"}, {"con", "CON"}, {"a~b", "a%7eb"}, {"a\u00a0b", "a b"}, {"ﬀ", "ff"}, {"{a}b", "{a}c"}, {"lock:a", "a"}, {"..", "%2e%2e"},
	})
}

// checkDistinct checks that both names of each pair can be held together. It ignores pairs with an
// invalid name.
func checkDistinct(t *testing.T, pairs [][2]string) {
	t.Helper()
	forEachFactory(t, func(t *testing.T, process func() *redlatch.Locker) {
		a, b := process(), process()
		for _, pair := range pairs {
			if lease.CheckName(pair[0]) != nil || lease.CheckName(pair[1]) != nil {
				continue
			}
			first := mustLock(t, a, pair[0], redlatch.Options{})
			second, err := b.TryLock(t.Context(), pair[1], redlatch.Options{})
			if err != nil {
				t.Errorf("%q excludes %q: %v", pair[0], pair[1], err)
			} else {
				mustUnlock(t, second)
			}
			_, err = b.TryLock(t.Context(), pair[0], redlatch.Options{})
			checkError(t, err, redlatch.ErrHeld, "")
			mustUnlock(t, first)
		}
	})
	for _, name := range []string{"x ", " x", "x\x00", "x\n", "x\u202e", "a//b", "/a", "a/"} {
		if lease.CheckName(name) == nil {
			t.Errorf("%q is accepted", name)
		}
	}
}

func TestNM05OrdinaryNamesAreAccepted(t *testing.T) {
	t.Parallel()
	names := []string{
		"https:example.com/a?b=c&d=%20#e", "www.example.com/a/b", "some.one+tag@example.com", "123e4567-e89b-12d3-a456-426614174000",
		strings.Repeat("123e4567-e89b-12d3-a456-426614174000,", 5)[:184], "Rechnung 2026 Nr. 7/ä", "日本語/ロック", "a=b;c", "C:\\x\\y", "'quoted' \"name\"", "$HOME/`x`", "-n", "--", "*",
	}
	forEachFactory(t, func(t *testing.T, process func() *redlatch.Locker) {
		a, b := process(), process()
		for _, name := range names {
			held := mustLock(t, a, name, redlatch.Options{})
			_, err := b.TryLock(t.Context(), name, redlatch.Options{})
			checkError(t, err, redlatch.ErrHeld, "")
			mustUnlock(t, held)
		}
	})
	// Names are paths, so "//" is invalid. The error suggests an alternative.
	if err := lease.CheckName("https://example.com/a"); err == nil || !strings.Contains(err.Error(), "write a/b") {
		t.Errorf("a URL: %v", err)
	}
}

func TestNM08AllOperationsUseTheSameKeys(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	process := func(prefix string) *redlatch.Locker {
		s := newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{Prefix: "my app{x}:"})
		return locker(t, s, redlatch.Config{Prefix: prefix})
	}
	a, b, whole := process("team/ä"), process("team/ä"), process("")
	for _, name := range []string{"n", "{}", "a}b{c", "%2F", "*?[x]", "x/y"} {
		exerciseLock(t, a, b, name)
		held := mustLock(t, a, name, redlatch.Options{})
		if v := servertest.MustDo(t, server, "GET", "my app{x}:team/ä"+name); v != held.Token() {
			t.Errorf("%q: the key has %v", name, v)
		}
		if q, err := whole.Inspect(t.Context(), "team/ä"+name); err != nil || len(q.Claims) != 1 {
			t.Errorf("%q: Inspect of the full name = %+v, %v", name, q, err)
		}
		token := held.Token()
		mustUnlock(t, held)
		// Releasing a free lock is an error.
		if err := b.Release(t.Context(), name, token); err == nil {
			t.Errorf("%q is released twice", name)
		}
		if _, err := b.Break(t.Context(), name, redlatch.BreakOptions{}); !errors.Is(err, redlatch.ErrNotHeld) {
			t.Errorf("Break of the free lock %q returned %v", name, err)
		}
	}
}

func TestNM06EmptyNameIsRejected(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	s := newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{NoPrefix: true})
	for _, prefix := range []string{"", "app/"} {
		l := locker(t, s, redlatch.Config{Prefix: prefix})
		_, err := l.Lock(t.Context(), "", redlatch.Options{})
		checkError(t, err, redlatch.ErrInvalid, "empty")
		_, err = l.TryLock(t.Context(), "", redlatch.Options{})
		checkError(t, err, redlatch.ErrInvalid, "empty")
		_, err = l.LockAll(t.Context(), []string{"a", ""}, redlatch.Options{})
		checkError(t, err, redlatch.ErrInvalid, "empty")
		_, err = l.Resume(t.Context(), "", forged(), redlatch.Options{})
		checkError(t, err, redlatch.ErrInvalid, "empty")
		_, err = l.Inspect(t.Context(), "")
		checkError(t, err, redlatch.ErrInvalid, "empty")
		_, err = l.Break(t.Context(), "", redlatch.BreakOptions{})
		checkError(t, err, redlatch.ErrInvalid, "empty")
	}
	if n := server.CommandStats()["evalsha"]; n != 0 {
		t.Errorf("%d calls were sent", n)
	}
	if keys := servertest.MustDo(t, server, "KEYS", "*").([]any); len(keys) > 0 {
		t.Errorf("keys %q", keys)
	}
}
