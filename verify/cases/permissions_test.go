//go:build unix

package cases

import (
	"crypto/tls"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// userLocker creates a user with the given ACL rules and returns a Locker for it.
func userLocker(t *testing.T, server *servertest.RedisServer, user, prefix string, rules ...string) *redlatch.Locker {
	t.Helper()
	servertest.MustDo(t, server, append([]string{"ACL", "SETUSER", user, "reset", "on", ">secret"}, rules...)...)
	o := &redis.Options{Addr: server.Addr(), Username: user, Password: "secret"}
	return locker(t, newRedisStore(t, o, redisstore.Options{Prefix: prefix}), redlatch.Config{})
}

// deniedCommands returns the ACL log's denials, except for the client library's optional handshake
// commands.
func deniedCommands(t *testing.T, server *servertest.RedisServer) []string {
	t.Helper()
	var denials []string
	for _, entry := range servertest.MustDo(t, server, "ACL", "LOG").([]any) {
		fields := entry.([]any)
		what, _ := fields[7].(string)
		if !strings.HasPrefix(what, "client") && !strings.HasPrefix(what, "hello") && !strings.HasPrefix(what, "config") {
			denials = append(denials, what)
		}
	}
	return denials
}

// exerciseLock runs every lock operation, using two Lockers.
func exerciseLock(t *testing.T, a, b *redlatch.Locker, name string) {
	t.Helper()
	held := mustLock(t, a, name, redlatch.Options{TTL: long, HoldAtLeast: time.Millisecond})
	if _, err := b.TryLock(t.Context(), name, redlatch.Options{}); err == nil {
		t.Error("held twice")
	}
	next := lockAsync(t.Context(), b, name, redlatch.Options{Confirm: true})
	awaitClaims(t, b, name, 2)
	if err := client.Renew(t.Context(), held, 0); err != nil {
		t.Error(err)
	}
	servertest.Eventually(t, testTimeout, "the name to be listed", func() bool {
		for listed, err := range b.Names(t.Context(), name) {
			if err != nil {
				t.Fatal(err)
			}
			if listed == name {
				return true
			}
		}
		return false
	})
	mustUnlock(t, held)
	held = awaitLock(t, next)
	if err := client.Renew(t.Context(), held, 0); err != nil {
		t.Error(err)
	}
	if _, err := a.Break(t.Context(), name, redlatch.BreakOptions{Reason: "test"}); err != nil {
		t.Error(err)
	}
	unlockBroken(t, held)
	held = mustLock(t, b, name, redlatch.Options{HoldAtLeast: 500 * time.Millisecond})
	if err := a.Release(t.Context(), name, held.Token()); err != nil {
		t.Error(err)
	}
}

func TestACL01EveryKeyAndChannelHasThePrefix(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	rules := []string{"~app:*", "&app:*", "+@all"}
	a, b := userLocker(t, server, "a", "app:", rules...), userLocker(t, server, "b", "app:", rules...)
	for _, name := range []string{"orders/42", "{}x", "a{b", "a}b", "{tag}y"} {
		exerciseLock(t, a, b, name)
	}
	if denied := deniedCommands(t, server); len(denied) > 0 {
		t.Errorf("denied: %q", denied)
	}
	for _, key := range servertest.MustDo(t, server, "KEYS", "*").([]any) {
		if !strings.HasPrefix(key.(string), "app:") {
			t.Errorf("key %q lacks the prefix", key)
		}
	}
}

func TestACL03WithoutScriptsNoLockIsTaken(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		args, rules []string
		kind        error
		message     string
	}{
		"denied":  {rules: []string{"~*", "&*", "+@all", "-eval", "-evalsha", "-script"}, kind: redlatch.ErrDenied, message: "evalsha"},
		"renamed": {args: []string{"--rename-command", "EVALSHA", "", "--rename-command", "EVAL", ""}, rules: []string{"~*", "&*", "+@all"}, kind: redlatch.ErrUnsupported, message: "unknown command"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startRedis(t, tt.args...)
			l := userLocker(t, server, "u", "", tt.rules...)
			_, err := l.Lock(t.Context(), "n", redlatch.Options{})
			checkError(t, err, tt.kind, tt.message)
			_, err = l.TryLock(t.Context(), "n", redlatch.Options{})
			checkError(t, err, tt.kind, tt.message)
			if keys := servertest.MustDo(t, server, "KEYS", "*").([]any); len(keys) > 0 {
				t.Errorf("left behind: %q", keys)
			}
		})
	}
}

// A permission is revoked while the lock is held. The release fails inside the script, and must
// report the denial.
func TestACL04DeniedReleaseIsErrDenied(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	l := userLocker(t, server, "u", "", "~*", "&*", "+@all")
	held := mustLock(t, l, "n", redlatch.Options{})
	servertest.MustDo(t, server, "ACL", "SETUSER", "u", "-del")
	checkError(t, held.Unlock(), redlatch.ErrDenied, "stays locked")
	if v := servertest.MustDo(t, server, "GET", "lock:n"); v == nil {
		t.Error("the release was denied, and the key is gone")
	}
	_, err := defaultLocker(t, server).TryLock(t.Context(), "n", redlatch.Options{})
	checkError(t, err, redlatch.ErrHeld, "held by")
	servertest.MustDo(t, server, "ACL", "SETUSER", "u", "+del")
	mustUnlock(t, held) // can be repeated
	if v := servertest.MustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("released, and the key is %v", v)
	}
}

// While renewals are denied, a hold lasts until its lease ends. It recovers if the permission is
// restored in time, and otherwise reports the denial.
func TestACL04DeniedRenewalIsTriedUntilTrustEnds(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	l := userLocker(t, server, "u", "", "~*", "&*", "+@all")
	short, lasting := mustLock(t, l, "short", redlatch.Options{TTL: renewedTTL}), mustLock(t, l, "lasting", redlatch.Options{TTL: long})
	servertest.MustDo(t, server, "ACL", "SETUSER", "u", "-pexpire")
	for _, held := range []*redlatch.Held{short, lasting} {
		checkError(t, client.Renew(t.Context(), held, 0), redlatch.ErrDenied, "the server denies this user")
	}
	lost := awaitLoss(t, short)
	if !strings.Contains(lost.Error(), "the server denies this user") {
		t.Errorf("lost: %v", lost)
	}
	if !lasting.Valid() {
		t.Error("a hold ended early")
	}
	servertest.MustDo(t, server, "ACL", "SETUSER", "u", "+pexpire")
	if err := client.Renew(t.Context(), lasting, 0); err != nil {
		t.Error(err)
	}
	mustUnlock(t, lasting)
}

func TestACL06ServersAndProxiesWithoutHello(t *testing.T) {
	t.Parallel()
	round := func(t *testing.T, l *redlatch.Locker) {
		held := mustLock(t, l, "n", redlatch.Options{})
		if err := client.Renew(t.Context(), held, 0); err != nil {
			t.Error(err)
		}
		mustUnlock(t, held)
	}
	t.Run("denied", func(t *testing.T) {
		t.Parallel()
		round(t, userLocker(t, startRedis(t), "u", "", "~*", "&*", "+@all", "-hello"))
	})
	t.Run("unknown", func(t *testing.T) {
		t.Parallel()
		round(t, defaultLocker(t, startRedis(t, "--rename-command", "HELLO", "")))
	})
	t.Run("RESP2", func(t *testing.T) {
		t.Parallel()
		server := startRedis(t)
		a := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), Protocol: 2}, redisstore.Options{}), redlatch.Config{})
		b := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), Protocol: 2}, redisstore.Options{}), redlatch.Config{})
		exerciseLock(t, a, b, "n")
	})
	t.Run("cut", func(t *testing.T) {
		t.Parallel()
		server := startRedis(t)
		r := relay.Start(t, server.Addr())
		first := r.CutReply(relay.Command("HELLO")) // each trap fires once, and the client retries
		for range 63 {
			r.CutReply(relay.Command("HELLO"))
		}
		l := locker(t, newRedisStore(t, &redis.Options{Addr: r.Addr(), DialerRetries: 1}, redisstore.Options{}), redlatch.Config{})
		_, err := l.TryLock(t.Context(), "n", redlatch.Options{})
		checkError(t, err, redlatch.ErrUnavailable, "")
		select {
		case <-first.Caught():
		default:
			t.Error("no HELLO was cut")
		}
	})
}

func TestACL09CertificateErrorsReportTheCause(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{TLS: true})
	right, err := server.Certs().ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	with := func(change func(c *tls.Config)) *redlatch.Locker {
		c := right.Clone()
		change(c)
		return locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), TLSConfig: c, DialerRetries: 1}, redisstore.Options{}), redlatch.Config{})
	}
	_, err = with(func(c *tls.Config) { c.ServerName = "redis.example.com" }).TryLock(t.Context(), "n", redlatch.Options{})
	checkError(t, err, redlatch.ErrUnavailable, "certificate is valid for localhost, not redis.example.com")
	_, err = with(func(c *tls.Config) { c.RootCAs = nil }).TryLock(t.Context(), "n", redlatch.Options{})
	checkError(t, err, redlatch.ErrUnavailable, "certificate signed by unknown authority")
	// The connection may be reset before the TLS alert is read, so retry.
	anonymous := with(func(c *tls.Config) { c.Certificates = nil })
	servertest.Eventually(t, testTimeout, "the server's TLS alert", func() bool {
		_, err := anonymous.TryLock(t.Context(), "n", redlatch.Options{})
		if !errors.Is(err, redlatch.ErrDenied) {
			checkError(t, err, redlatch.ErrUnavailable, "")
			return false
		}
		return strings.Contains(err.Error(), "certificate required")
	})
	exerciseLock(t, with(func(*tls.Config) {}), with(func(*tls.Config) {}), "n")
}
