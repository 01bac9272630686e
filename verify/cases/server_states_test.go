//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// An errorState is a state in which a server rejects requests.
type errorState struct {
	code   string
	args   []string
	enter  func(t *testing.T, server *servertest.RedisServer)
	leave  func(t *testing.T, server *servertest.RedisServer)
	writes bool // renewals and releases still succeed
}

func configToggle(name, on, off string) (enter, leave func(t *testing.T, server *servertest.RedisServer)) {
	set := func(value string) func(*testing.T, *servertest.RedisServer) {
		return func(t *testing.T, server *servertest.RedisServer) {
			servertest.MustDo(t, server, "CONFIG", "SET", name, value)
		}
	}
	return set(on), set(off)
}

func errorStates() map[string]errorState {
	replica := func(t *testing.T, server *servertest.RedisServer) {
		servertest.MustDo(t, server, "REPLICAOF", "127.0.0.1", "1")
	}
	master := func(t *testing.T, server *servertest.RedisServer) {
		servertest.MustDo(t, server, "REPLICAOF", "NO", "ONE")
	}
	fewOn, fewOff := configToggle("min-replicas-to-write", "1", "0")
	fullOn, fullOff := configToggle("maxmemory", "1kb", "0")
	staleOff, staleOn := configToggle("replica-serve-stale-data", "no", "yes")
	return map[string]errorState{
		"READONLY":   {code: "READONLY", enter: replica, leave: master},
		"NOREPLICAS": {code: "NOREPLICAS", enter: fewOn, leave: fewOff},
		"OOM":        {code: "OOM", enter: fullOn, leave: fullOff, writes: true},
		"MASTERDOWN": {
			code:  "MASTERDOWN",
			enter: func(t *testing.T, server *servertest.RedisServer) { staleOff(t, server); replica(t, server) },
			leave: func(t *testing.T, server *servertest.RedisServer) { master(t, server); staleOn(t, server) },
		},
		"MISCONF": {
			code: "MISCONF", args: []string{"--save", "3600 1"},
			enter: func(t *testing.T, server *servertest.RedisServer) {
				dump := filepath.Join(server.Dir(), "dump.rdb") // a non-empty directory makes the rename fail
				if err := errors.Join(os.Mkdir(dump, 0o700), os.WriteFile(filepath.Join(dump, "x"), nil, 0o600)); err != nil {
					t.Fatal(err)
				}
				servertest.MustDo(t, server, "BGSAVE")
				servertest.Eventually(t, testTimeout, "the save to fail", func() bool {
					return server.Info("persistence")["rdb_last_bgsave_status"] == "err"
				})
			},
			leave: func(t *testing.T, server *servertest.RedisServer) {
				servertest.MustDo(t, server, "CONFIG", "SET", "save", "")
			},
		},
		"BUSY": {
			code: "BUSY", args: []string{"--busy-reply-threshold", "50"},
			enter: func(t *testing.T, server *servertest.RedisServer) {
				go func() { _, _ = server.Do("EVAL", "while true do end", "0") }()
				servertest.Eventually(t, testTimeout, "the server to be busy", func() bool {
					_, err := server.Do("GET", "x")
					return err != nil && strings.HasPrefix(err.Error(), "BUSY")
				})
			},
			leave: func(t *testing.T, server *servertest.RedisServer) { servertest.MustDo(t, server, "SCRIPT", "KILL") },
		},
	}
}

// In each state, acquisitions and releases fail as unavailable, with the server's error code. A
// hold survives if the state ends before its lease does, and otherwise reports the cause. Rejected
// requests leave nothing behind.
func TestSRV01ServerErrorsAreUnavailable(t *testing.T) {
	t.Parallel()
	for name, state := range errorStates() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startRedis(t, state.args...)
			l := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1}, redisstore.Options{}), redlatch.Config{})
			other := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1}, redisstore.Options{}), redlatch.Config{})
			short := mustLock(t, l, "short", redlatch.Options{TTL: renewedTTL})
			lasting := mustLock(t, l, "lasting", redlatch.Options{TTL: long})
			given := mustLock(t, l, "given", redlatch.Options{TTL: long})

			state.enter(t, server)
			_, err := other.TryLock(t.Context(), "free", redlatch.Options{})
			checkError(t, err, redlatch.ErrUnavailable, state.code)
			_, err = other.Lock(t.Context(), "free", redlatch.Options{})
			checkError(t, err, redlatch.ErrUnavailable, state.code)
			if _, err = other.TryLock(t.Context(), "lasting", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
				checkError(t, err, redlatch.ErrUnavailable, state.code)
			}
			if state.writes {
				for _, held := range []*redlatch.Held{lasting, short} {
					if err := client.Renew(t.Context(), held, 0); err != nil {
						t.Error(err)
					}
				}
				mustUnlock(t, given)
				mustUnlock(t, short)
			} else {
				for _, held := range []*redlatch.Held{short, lasting} {
					err := untilErrorContains(state.code, func() error { return held.Renew(t.Context(), 0) })
					checkError(t, err, redlatch.ErrUnavailable, state.code)
				}
				checkError(t, untilErrorContains(state.code, given.Unlock), redlatch.ErrUnavailable, state.code)
				lost := awaitLoss(t, short)
				if lost.Loss.Why != lease.Unreachable || !strings.Contains(lost.Error(), state.code) && !errors.Is(lost, context.DeadlineExceeded) { // the last attempt may time out
					t.Errorf("lost: %v", lost)
				}
			}
			if !lasting.Valid() {
				t.Fatalf("lost early: %v", context.Cause(lasting.Context()))
			}
			state.leave(t, server)
			servertest.Eventually(t, testTimeout, "a renewal when the server is back", func() bool { return lasting.Renew(t.Context(), 0) == nil })
			mustUnlock(t, lasting)
			servertest.Eventually(t, testTimeout, "rejected and released claims to be removed", func() bool {
				for _, name := range []string{"free", "given", "short", "lasting"} {
					q, err := other.Inspect(t.Context(), name)
					if err != nil || len(q.Claims) > 0 {
						return false
					}
				}
				return true
			})
		})
	}
}

func TestSRV01RejectedReleaseReportsLockStillHeld(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	l := defaultLocker(t, server)
	held := mustLock(t, l, "n", redlatch.Options{TTL: time.Minute})
	servertest.MustDo(t, server, "CONFIG", "SET", "min-replicas-to-write", "1")
	checkError(t, held.Unlock(), redlatch.ErrUnavailable, "it stays locked for up to")
	if v := servertest.MustDo(t, server, "GET", "lock:n"); v != held.Token() {
		t.Errorf("the key has %v", v)
	}
	servertest.MustDo(t, server, "CONFIG", "SET", "min-replicas-to-write", "0")
	mustUnlock(t, held)
}

// A server replies LOADING while it reads its snapshot. Waiters keep waiting, and holds in the
// snapshot survive.
func TestSRV01LoadingServerIsWaitedFor(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{WhileLoading: true})
	s := newRedisStore(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1}, redisstore.Options{})
	l := locker(t, s, redlatch.Config{})
	retrying := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{}), redlatch.Config{OnUnavailable: redlatch.Wait})
	held := mustLock(t, l, "n", redlatch.Options{TTL: time.Minute})
	servertest.MustDo(t, server, "EVAL", "for i = 1, 2000 do redis.call('SET', 'k' .. i, string.rep('x', 100), 'PX', 600000) end", "0")
	servertest.MustDo(t, server, "SAVE")
	server.Restart("--key-load-delay", "20000", "--loading-process-events-interval-bytes", "1024") // 20 ms a key: it would take 40 s
	if _, err := server.Do("GET", "x"); err == nil || !strings.HasPrefix(err.Error(), "LOADING") {
		t.Fatalf("it is not loading: %v", err)
	}
	_, err := l.TryLock(t.Context(), "free", redlatch.Options{})
	checkError(t, err, redlatch.ErrUnavailable, "")
	next := lockAsync(t.Context(), retrying, "free", redlatch.Options{})
	servertest.MustDo(t, server, "CONFIG", "SET", "key-load-delay", "0")
	mustUnlock(t, awaitLock(t, next))
	if err := client.Renew(t.Context(), held, 0); err != nil {
		t.Error(err)
	}
	mustUnlock(t, held)
}

// A key of another type under a lock's name is reported by acquire, renew and release, and is not
// modified.
func TestSRV01WrongKeyTypeIsAConflict(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	l := defaultLocker(t, server)
	held, fine := mustLock(t, l, "n", redlatch.Options{TTL: renewedTTL}), mustLock(t, l, "fine", redlatch.Options{TTL: renewedTTL})
	servertest.MustDo(t, server, "RPUSH", "other", "theirs")
	servertest.MustDo(t, server, "RENAME", "other", "lock:n") // in one step: a renewal must not find the name free
	for _, err := range []error{
		func() error { _, err := l.TryLock(t.Context(), "n", redlatch.Options{}); return err }(),
		func() error { _, err := l.Lock(t.Context(), "n", redlatch.Options{}); return err }(),
		func() error { _, err := l.Inspect(t.Context(), "n"); return err }(),
	} {
		checkError(t, err, redlatch.ErrConflict, "another lock format")
	}
	if lost := awaitLoss(t, held); !strings.Contains(lost.Error(), "another program") {
		t.Errorf("lost: %v", lost)
	}
	if err := held.Unlock(); err == nil {
		t.Error("Unlock of a foreign key succeeded")
	}
	if n := servertest.MustDo(t, server, "LLEN", "lock:n"); n != int64(1) {
		t.Errorf("the foreign list has %v entries", n)
	}
	if !fine.Valid() {
		t.Errorf("another lock was lost with it: %v", context.Cause(fine.Context()))
	}
	mustUnlock(t, fine)
}

func TestSRV02EvictedHoldIsLostAtItsNextRenewal(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	l := defaultLocker(t, server)
	held := mustLock(t, l, "n", redlatch.Options{TTL: renewedTTL})
	blind := mustLock(t, l, "blind", redlatch.Options{TTL: long, NoRenew: true})
	servertest.MustDo(t, server, "CONFIG", "SET", "maxmemory-policy", "allkeys-random")
	servertest.MustDo(t, server, "CONFIG", "SET", "maxmemory", "1mb")
	servertest.Eventually(t, testTimeout, "the locks to be evicted", func() bool {
		_, _ = server.Do("EVAL", "for i = 1, 50 do redis.pcall('SET', 'k' .. math.random(1e9), string.rep('x', 20000)) end", "0")
		n, err := server.Do("EXISTS", "lock:n", "lock:blind")
		return err == nil && n == int64(0)
	})
	lost := awaitLoss(t, held)
	if lost.Loss.Why != lease.Vanished || !strings.Contains(lost.Error(), "evicted") {
		t.Errorf("lost: %v", lost)
	}
	servertest.MustDo(t, server, "CONFIG", "SET", "maxmemory", "0")
	checkError(t, client.Renew(t.Context(), blind, 0), redlatch.ErrLost, "evicted")
}

func TestSRV04MaxClientsIsUnavailable(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	operate := adminConn(t, server)
	l := defaultLocker(t, server)
	held := mustLock(t, l, "n", redlatch.Options{TTL: long})
	operate("CONFIG", "SET", "maxclients", "2") // the operator's and the holder's
	late := defaultLocker(t, server)
	_, err := late.TryLock(t.Context(), "free", redlatch.Options{})
	checkError(t, err, redlatch.ErrUnavailable, "")
	if err := client.Renew(t.Context(), held, 0); err != nil {
		t.Errorf("renewal on an existing connection: %v", err)
	}
	// A rejected waiter backs off.
	retrying := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr()}, redisstore.Options{}), redlatch.Config{OnUnavailable: redlatch.Wait})
	refused := 0
	var counted time.Time
	for began := time.Now(); refused == 0 && time.Since(began) < testTimeout; { // a busy machine may not connect within a second
		operate("CONFIG", "SET", "maxclients", "2")
		counted = time.Now()
		operate("CONFIG", "RESETSTAT")
		_, err := retrying.Lock(t.Context(), "free", redlatch.Options{MaxWait: time.Second})
		checkError(t, err, redlatch.ErrUnavailable, "")
		operate("CONFIG", "SET", "maxclients", "1000")
		refused, _ = strconv.Atoi(server.Info("stats")["rejected_connections"])
	}
	if took := time.Since(counted); refused == 0 || float64(refused) > 100*took.Seconds() { // a second, unless the machine stalled
		t.Errorf("%d connections were refused in %v", refused, took)
	}
	mustUnlock(t, held)
}

// The number of connections does not depend on the number of waiters.
func TestSRV04WaitersCostNoConnections(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	const processes, waiters, pool = 5, 30, 1
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	holder := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), PoolSize: pool, ClientName: "holder"}, redisstore.Options{}), redlatch.Config{})
	held := mustLock(t, holder, "n", redlatch.Options{TTL: time.Minute})
	for p := range processes {
		l := locker(t, newRedisStore(t, &redis.Options{Addr: server.Addr(), PoolSize: pool, ClientName: fmt.Sprint("waiter", p)}, redisstore.Options{}), redlatch.Config{
			MaxWaiters:    manyWaiters,
			OnUnavailable: redlatch.Wait, // calls may time out while they queue for the single connection
		})
		own := mustLock(t, l, fmt.Sprint("own", p), redlatch.Options{})
		if err := client.Renew(t.Context(), own, 0); err != nil {
			t.Error(err)
		}
		for range waiters {
			lockAsync(ctx, l, "n", redlatch.Options{})
		}
	}
	awaitClaims(t, holder, "n", 1+processes*waiters)
	for _, name := range append([]string{"holder"}, "waiter0", "waiter1", "waiter2", "waiter3", "waiter4") {
		servertest.Eventually(t, testTimeout, name+" to have four connections at most", func() bool {
			n := strings.Count(servertest.MustDo(t, server, "CLIENT", "LIST").(string), "name="+name+" ")
			return n > 0 && n <= pool+3 // one each for notifications, renewals and batches
		})
	}
	cancel()
	mustUnlock(t, held)
}
