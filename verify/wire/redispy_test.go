//go:build unix

package wire

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
	programs "github.com/redlatch/redlatch/verify/client"
)

// fixture mirrors the setup of redis-py's Lock tests: one server and two clients that use the lock
// "foo".
type fixture struct {
	*testing.T

	server *servertest.RedisServer
	a, b   *redlatch.Locker
}

const foo = "lock:foo"

func (c fixture) do(args ...string) any {
	c.Helper()
	reply, err := c.server.Do(args...)
	if err != nil {
		c.Fatalf("%q: %v", args, err)
	}
	return reply
}

func (c fixture) take(l *redlatch.Locker, o redlatch.Options) *redlatch.Held {
	c.Helper()
	held, err := l.TryLock(c.Context(), "foo", o)
	if err != nil {
		c.Fatal(err)
	}
	return held
}

func (c fixture) wantNoExpiry() {
	c.Helper()
	if v := c.do("PTTL", foo); v != int64(-1) {
		c.Errorf("PTTL = %v, want no expiry", v)
	}
}

func (c fixture) wantNoKey() {
	c.Helper()
	if v := c.do("GET", foo); v != nil {
		c.Errorf("key still exists with value %v", v)
	}
}

// wantTTL checks that the key's TTL is in (least, most].
func (c fixture) wantTTL(least, most time.Duration) {
	c.Helper()
	ms, _ := c.do("PTTL", foo).(int64)
	if left := time.Duration(ms) * time.Millisecond; left <= least || left > most {
		c.Errorf("TTL = %v, want more than %v and at most %v", left, least, most)
	}
}

func (c fixture) is(err, want error) {
	c.Helper()
	if !errors.Is(err, want) {
		c.Errorf("%v, want %v", err, want)
	}
}

// withGrowingTimeout doubles the timeout passed to f until the server responds in time. A short
// timeout can expire first on a busy machine.
func withGrowingTimeout(f func(within time.Duration) error) error {
	for within := 200 * time.Millisecond; ; within *= 2 {
		if err := f(within); !errors.Is(err, redlatch.ErrUnavailable) || within > servertest.Patience {
			return err
		}
	}
}

// free releases the lock.
func (c fixture) free(held *redlatch.Held) {
	c.Helper()
	if err := held.Unlock(); err != nil {
		c.Error(err)
	}
}

// steal overwrites the lock's value.
func (c fixture) steal() { c.Helper(); c.do("SET", foo, "a") }

const (
	long  = time.Hour
	short = 10 * time.Minute
)

// redisPy lists the behaviors of redis-py's Lock by test name. Where redlatch differs, instead
// explains how and why.
var redisPy = []struct {
	id, name, instead string
	test              func(c fixture)
}{
	{"1", "lock", "every lock expires, so that a dead holder cannot block it forever", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: long})
		if v := c.do("GET", foo); v != held.Token() {
			c.Errorf("value = %v, want token %v", v, held.Token())
		}
		c.wantTTL(0, long)
		c.free(held)
		c.wantNoKey()
	}},
	{"2", "lock_token", "tokens are random, because two clients that chose the same one would both hold the lock", func(c fixture) {
		first := c.take(c.a, redlatch.Options{})
		token := first.Token()
		c.free(first)
		second := c.take(c.a, redlatch.Options{})
		if second.Token() == token {
			c.Error("token was reused")
		}
		c.free(second)
	}},
	{"3", "lock_token_thread_local_false", "a hold is a value and is not tied to a thread", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		done := make(chan error)
		go func() { done <- held.Unlock() }()
		if err := <-done; err != nil {
			c.Error(err)
		}
		c.wantNoKey()
	}},
	{"4", "locked", "", func(c fixture) {
		locked := func() bool {
			q, err := c.b.Inspect(c.Context(), "foo")
			if err != nil {
				c.Error(err)
			}
			return len(q.Holders()) > 0
		}
		before := locked()
		held := c.take(c.a, redlatch.Options{})
		while := locked()
		c.free(held)
		if after := locked(); before || !while || after {
			c.Errorf("locked: %v, %v, %v", before, while, after)
		}
	}},
	{"5", "owned", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		if !held.Valid() {
			c.Error("new hold is not valid")
		}
		c.free(held)
		other := c.take(c.b, redlatch.Options{})
		if held.Valid() || !other.Valid() {
			c.Errorf("valid: the first %v, the second %v", held.Valid(), other.Valid())
		}
		c.free(other)
	}},
	{"6", "owned_with_decoded_responses", "Go has one string type, and tokens are printable ASCII", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		if strings.ContainsFunc(held.Token(), func(r rune) bool { return r <= ' ' || r > '~' }) {
			c.Errorf("the token is %q", held.Token())
		}
		c.free(held)
	}},
	{"7", "competing_locks", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		_, err := c.b.TryLock(c.Context(), "foo", redlatch.Options{})
		c.is(err, redlatch.ErrHeld)
		c.free(held)
		other := c.take(c.b, redlatch.Options{})
		_, err = c.a.TryLock(c.Context(), "foo", redlatch.Options{})
		c.is(err, redlatch.ErrHeld)
		c.free(other)
	}},
	{"8", "timeout", "", func(c fixture) {
		defer c.free(c.take(c.a, redlatch.Options{TTL: short}))
		c.wantTTL(8*time.Minute, short)
	}},
	{"9", "float_timeout", "", func(c fixture) {
		defer c.free(c.take(c.a, redlatch.Options{TTL: short - 500*time.Millisecond}))
		c.wantTTL(8*time.Minute, short-500*time.Millisecond)
	}},
	{"10", "blocking_timeout", "waiters are notified instead of polling", func(c fixture) {
		defer c.free(c.take(c.a, redlatch.Options{}))
		c.is(withGrowingTimeout(func(most time.Duration) error {
			began := time.Now()
			_, err := c.b.Lock(c.Context(), "foo", redlatch.Options{MaxWait: most})
			if waited := time.Since(began); waited < most {
				c.Errorf("waited %v, not %v", waited, most)
			}
			return err
		}), redlatch.ErrHeld)
	}},
	{"11", "Do is the equivalent", "Do is that", func(c fixture) {
		err := c.a.Do(c.Context(), "foo", redlatch.Options{}, func(_ context.Context, held *redlatch.Held) error {
			if v := c.do("GET", foo); v != held.Token() {
				c.Errorf("value inside Do = %v, want the token", v)
			}
			return nil
		})
		c.is(err, nil)
		c.wantNoKey()
	}},
	{"12", "context_manager_blocking_timeout", "", func(c fixture) {
		err := c.a.Do(c.Context(), "foo", redlatch.Options{}, func(context.Context, *redlatch.Held) error {
			c.is(withGrowingTimeout(func(most time.Duration) error {
				_, err := c.b.Lock(c.Context(), "foo", redlatch.Options{MaxWait: most})
				return err
			}), redlatch.ErrHeld)
			return nil
		})
		c.is(err, nil)
	}},
	{"13", "context_manager_raises_when_locked_not_acquired", "", func(c fixture) {
		c.steal()
		c.is(withGrowingTimeout(func(most time.Duration) error {
			return c.a.Do(c.Context(), "foo", redlatch.Options{MaxWait: most}, func(context.Context, *redlatch.Held) error {
				c.Error("function ran without the lock")
				return nil
			})
		}), redlatch.ErrHeld)
	}},
	{"14", "context_manager_not_raise_on_release_lock_not_owned_error", "a lost lock is always reported, because the work may have run twice", func(c fixture) {
		c.is(withGrowingTimeout(func(ttl time.Duration) error {
			return c.a.Do(c.Context(), "foo", redlatch.Options{TTL: ttl, NoRenew: true}, func(ctx context.Context, _ *redlatch.Held) error {
				<-ctx.Done()
				return nil
			})
		}), redlatch.ErrLost)
	}},
	{"15", "context_manager_not_raise_on_release_lock_error", "the error cannot be suppressed", func(c fixture) {
		err := c.a.Do(c.Context(), "foo", redlatch.Options{}, func(_ context.Context, held *redlatch.Held) error { return held.Unlock() })
		c.is(err, redlatch.ErrNotHeld)
		c.wantNoKey()
	}},
	{"16", "high_sleep_small_blocking_timeout", "there is no sleep interval; Lock waits for the full timeout", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		got := make(chan error)
		go func() {
			next, err := c.b.Lock(c.Context(), "foo", redlatch.Options{MaxWait: 2 * servertest.Patience, Confirm: true})
			if err == nil {
				err = next.Unlock()
			}
			got <- err
		}()
		servertest.Eventually(c, servertest.Patience, "the waiter", func() bool {
			q, err := c.a.Inspect(c.Context(), "foo")
			return err == nil && len(q.Waiters()) == 1
		})
		c.free(held)
		c.is(<-got, nil)
	}},
	{"17", "releasing_unlocked_lock", "only an acquired lock can be released; releasing it twice is an error", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		c.free(held)
		c.is(held.Unlock(), redlatch.ErrNotHeld)
	}},
	{"18", "releasing_lock_no_longer_owned", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		c.steal()
		c.is(held.Unlock(), redlatch.ErrLost)
		if v := c.do("GET", foo); v != "a" {
			c.Errorf("other holder's value changed to %v", v)
		}
	}},
	{"19", "extend_lock", "a renewal sets the lease from now; adding to it would leave the total unknown", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: short})
		c.is(programs.Renew(c.Context(), held, 2*short), nil)
		c.wantTTL(16*time.Minute, 2*short)
		c.free(held)
	}},
	{"20", "extend_lock_replace_ttl", "a lease is never shortened, because its holder relies on it", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: short})
		c.is(programs.Renew(c.Context(), held, short/2), nil)
		c.wantTTL(8*time.Minute, short)
		c.free(held)
	}},
	{"21", "extend_lock_float", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: short + 500*time.Millisecond})
		c.is(programs.Renew(c.Context(), held, 2*short+500*time.Millisecond), nil)
		c.wantTTL(18*time.Minute, 2*short+500*time.Millisecond)
		c.free(held)
	}},
	{"22", "extending_unlocked_lock", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		c.free(held)
		if err := programs.Renew(c.Context(), held, short); err == nil {
			c.Error("Renew succeeded after Unlock")
		}
		c.wantNoKey()
	}},
	{"23", "extending_lock_with_no_timeout", "a renewal succeeds, and adds no expiry", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: short})
		c.do("PERSIST", foo)
		c.is(programs.Renew(c.Context(), held, short), nil)
		c.wantNoExpiry()
		c.free(held)
	}},
	{"24", "extending_lock_no_longer_owned", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		c.steal()
		c.is(programs.Renew(c.Context(), held, short), redlatch.ErrLost)
		c.wantNoExpiry()
	}},
	{"25", "reacquire_lock", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: short})
		c.do("PEXPIRE", foo, "300000")
		c.is(programs.Renew(c.Context(), held, 0), nil)
		c.wantTTL(8*time.Minute, short)
		c.free(held)
	}},
	{"26", "reacquiring_unlocked_lock", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		c.free(held)
		if err := programs.Renew(c.Context(), held, 0); err == nil {
			c.Error("Renew succeeded after Unlock")
		}
	}},
	{"27", "reacquiring_lock_with_no_timeout", "as 23; 0 means the current TTL", func(c fixture) {
		held := c.take(c.a, redlatch.Options{TTL: short})
		c.do("PERSIST", foo)
		c.is(programs.Renew(c.Context(), held, 0), nil)
		c.wantNoExpiry()
		c.free(held)
	}},
	{"28", "reacquiring_lock_no_longer_owned", "", func(c fixture) {
		held := c.take(c.a, redlatch.Options{})
		c.steal()
		c.is(programs.Renew(c.Context(), held, 0), redlatch.ErrLost)
	}},
	{"29", "context_manager_reacquiring_lock_with_no_timeout", "as 27", func(c fixture) {
		c.is(c.a.Do(c.Context(), "foo", redlatch.Options{TTL: short}, func(ctx context.Context, held *redlatch.Held) error {
			c.do("PERSIST", foo)
			return programs.Renew(ctx, held, 0)
		}), nil)
		c.wantNoKey()
	}},
	{"30", "context_manager_reacquiring_lock_no_longer_owned", "", func(c fixture) {
		c.is(c.a.Do(c.Context(), "foo", redlatch.Options{}, func(context.Context, *redlatch.Held) error { c.steal(); return nil }), redlatch.ErrLost)
	}},
	{"31", "lock_error_gives_correct_lock_name", "", func(c fixture) {
		defer c.free(c.take(c.a, redlatch.Options{}))
		_, err := c.b.TryLock(c.Context(), "foo", redlatch.Options{})
		var e *redlatch.Error
		if !errors.As(err, &e) || e.Name != "foo" || !strings.Contains(err.Error(), `"foo"`) {
			c.Errorf("%v does not name the lock", err)
		}
	}},
	{"32", "lock_class_argument", "pass a different store to redlatch.New", func(c fixture) {
		defer c.free(c.take(locker(c.T, open(c.T, c.server.Addr(), redisstore.Options{}, true)), redlatch.Options{}))
		_, err := c.a.TryLock(c.Context(), "foo", redlatch.Options{})
		c.is(err, redlatch.ErrHeld)
	}},
	{"a1", "blocking", "Lock waits and TryLock does not; there is no option", func(c fixture) {
		defer c.free(c.take(c.a, redlatch.Options{}))
		ctx, cancel := context.WithTimeout(c.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := c.b.Lock(ctx, "foo", redlatch.Options{})
		c.is(err, context.DeadlineExceeded)
	}},
	{"a2", "release_cancellation_preserves_lock_state", "Unlock takes no context and cannot be canceled", func(c fixture) {
		ctx, cancel := context.WithCancel(c.Context())
		held, err := c.a.Lock(ctx, "foo", redlatch.Options{})
		if err != nil {
			c.Fatal(err)
		}
		cancel()
		c.free(held)
		c.wantNoKey()
	}},
	{"s1", "release fails by a network error", "", func(c fixture) {
		held, err := programs.Lock(c.Context(), program(c.T, open(c.T, c.server.Addr(), redisstore.Options{}, false)), "foo", redlatch.Options{TTL: long})
		if err != nil {
			c.Fatal(err)
		}
		c.server.Stop()
		err = held.Unlock()
		c.server.Continue()
		c.is(err, redlatch.ErrUnavailable)
		servertest.Eventually(c, servertest.Patience, "the retried release", func() bool {
			err := held.Unlock()
			return err == nil || errors.Is(err, redlatch.ErrNotHeld)
		})
		c.wantNoKey()
	}},
}

func TestRedisPyLockBehaviors(t *testing.T) {
	ids := make(map[string]bool)
	for _, row := range redisPy {
		ids[row.id] = true
		t.Run(fmt.Sprintf("%s %s", row.id, row.name), func(t *testing.T) {
			t.Parallel()
			server := servertest.Redis(t, servertest.RedisConfig{})
			row.test(fixture{
				T: t, server: server,
				a: locker(t, open(t, server.Addr(), redisstore.Options{}, false)), b: locker(t, open(t, server.Addr(), redisstore.Options{}, false)),
			})
		})
	}
	for n := range 32 {
		if !ids[strconv.Itoa(n+1)] {
			t.Errorf("case %d is missing", n+1)
		}
	}
}
