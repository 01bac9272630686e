//go:build unix

package redisstore

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// long is a lease that exceeds every test timeout, so that no test passes because of an expiry.
const long = 10 * time.Minute

// serve starts a server with a frozen clock, so that no lease or grant expires on a slow machine.
// At the end of the test, every key must have an expiry.
func serve(t *testing.T, args ...string) *servertest.RedisServer {
	t.Helper()
	server := start(t, servertest.RedisConfig{Args: args, Clock: true})
	freeze(server)
	return server
}

// pass advances a frozen clock.
func pass(t *testing.T, server *servertest.RedisServer, d time.Duration) {
	t.Helper()
	to := clock(t, server)/1000*1000 + d.Microseconds() // see freeze
	server.ClockStands(to)
	eventually(t, "the server to read the new time", func() bool { return clock(t, server) >= to })
}

// clock returns the server's time in Unix microseconds.
func clock(t *testing.T, server *servertest.RedisServer) int64 {
	t.Helper()
	parts, ok := mustDo(t, server, "TIME").([]any)
	if !ok {
		t.Fatal("no time")
	}
	seconds, err := strconv.ParseInt(fmt.Sprint(parts[0]), 10, 64)
	micros, err2 := strconv.ParseInt(fmt.Sprint(parts[1]), 10, 64)
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	return seconds*1e6 + micros
}

// serveInTime starts a server with a running clock.
func serveInTime(t *testing.T, args ...string) *servertest.RedisServer {
	t.Helper()
	return start(t, servertest.RedisConfig{Args: args})
}

func start(t *testing.T, config servertest.RedisConfig) *servertest.RedisServer {
	t.Helper()
	server := servertest.Redis(t, config)
	t.Cleanup(func() { allExpire(t, server) })
	return server
}

func allExpire(t *testing.T, server servertest.Commander) {
	t.Helper()
	reply, err := server.Do("EVAL", `local bad = {}
		for _, k in ipairs(redis.call('KEYS', '*')) do if redis.call('PTTL', k) == -1 then bad[#bad + 1] = k end end
		return bad`, "0")
	if err != nil {
		return // the test has stopped it
	}
	for _, key := range reply.([]any) {
		if key != "lock:endless" { // tests of foreign holders
			t.Errorf("the key %q has no expiry", key)
		}
	}
}

func newStore(t *testing.T, addr string, o Options) *Store {
	t.Helper()
	return storeWith(t, &redis.Options{Addr: addr}, o)
}

func storeWith(t *testing.T, options *redis.Options, o Options) *Store {
	t.Helper()
	return storeOver(t, clientOf(t, options), o)
}

func storeOver(t *testing.T, client redis.UniversalClient, o Options) *Store {
	t.Helper()
	s, err := New(client, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return steady(s)
}

// steady keeps the Store's subscription, and so its queue entries, when the server stalls. The Store
// also lists its names despite a stall. It never counts as older than its server, whose uptime does not
// grow while the clock is frozen.
func steady(s *Store) *Store {
	s.subscriber.silence, s.index.timeout = servertest.Patience, servertest.Patience
	s.restarts.timeout, s.restarts.opened = servertest.Patience, s.restarts.opened.Add(long)
	return s
}

func clientOf(t *testing.T, options *redis.Options) *redis.Client {
	client := redis.NewClient(patient(options))
	t.Cleanup(func() { client.Close() })
	return client
}

// patient sets the client's unset timeouts to the test timeout.
func patient(o *redis.Options) *redis.Options {
	for _, limit := range []*time.Duration{&o.DialTimeout, &o.ReadTimeout, &o.WriteTimeout, &o.PoolTimeout} {
		if *limit == 0 {
			*limit = servertest.Patience
		}
	}
	return o
}

var mustDo = servertest.MustDo

func claim(ttl time.Duration) lease.Claim {
	return lease.Claim{ID: lease.NewID(), TTL: ttl, Owner: lease.Owner{Name: "test@host", PID: 7}}
}

// join sends a join and checks the resulting state. If the claim is to wait, it subscribes first,
// so that it does not fall back to polling on a slow machine.
func join(t *testing.T, s *Store, name string, c lease.Claim, want lease.State) lease.Standing {
	t.Helper()
	if want == lease.Waiting && !s.opts.Poll && !s.plain {
		select {
		case <-s.subscriberFor(name).start():
		case <-time.After(servertest.Patience):
			t.Fatal("timed out subscribing")
		}
	}
	st, err := s.Join(t.Context(), name, c)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	if st.State != want {
		t.Fatalf("join: %v, want %v (%+v)", st.State, want, st)
	}
	return st
}

func leave(t *testing.T, s *Store, name, id string) lease.Standing {
	t.Helper()
	st, err := s.Leave(t.Context(), name, id, 0, lease.Seal{})
	if err != nil {
		t.Fatalf("leave: %v", err)
	}
	return st
}

// gets waits until the claim holds the lock and returns its standing.
func gets(t *testing.T, s *Store, name string, c lease.Claim, st lease.Standing) lease.Standing {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	for st.State != lease.Held {
		var err error
		if st, err = s.Wait(ctx, name, c.ID, st.Rev); err != nil {
			t.Fatalf("the lock was not acquired: %v", err)
		}
	}
	return st
}

// stays checks that the claim keeps waiting for the given time.
func stays(t *testing.T, d time.Duration, s *Store, name string, c lease.Claim, rev uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for {
		st, err := s.Wait(ctx, name, c.ID, rev)
		if err != nil {
			return
		}
		if st.State != lease.Waiting {
			t.Fatalf("the claim is %v: %+v", st.State, st)
		}
		rev = st.Rev
	}
}

// dies simulates the death of the Store's process and waits until the server notices.
func dies(t *testing.T, server *servertest.RedisServer, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the end of its subscription", func() bool {
		return mustDo(t, server, "PUBSUB", "NUMSUB", s.subscriber.channel).([]any)[1] == int64(0)
	})
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	servertest.Eventually(t, servertest.Patience, what, condition)
}

func TestReleaseHandsOffLock(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	first, second := claim(long), claim(long)
	held := join(t, a, "n", first, lease.Held)
	if held.Lease != first.TTL {
		t.Errorf("a lease of %v", held.Lease)
	}
	st := join(t, b, "n", second, lease.Waiting)
	if st.Holder == nil || st.Holder.ID != first.ID || st.Ahead != 1 || st.Ticket <= held.Ticket {
		t.Errorf("waiting: %+v, holder %+v", st, st.Holder)
	}
	if got := leave(t, a, "n", first.ID); got.State != lease.Held {
		t.Errorf("left: %+v", got)
	}
	got := gets(t, b, "n", second, st)
	if got.Ticket != st.Ticket || got.Lease != lines.Grant || got.Asked != st.Asked {
		t.Errorf("after the handoff: %+v, was %+v", got, st)
	}
	token := lease.Token{ID: second.ID, Ticket: got.Ticket, Owner: second.Owner}
	if v, err := server.Do("GET", "lock:n"); v != token.String() {
		t.Errorf("the key has %q, %v, want %q", v, err, token)
	}
	out := b.Renew(t.Context(), []driver.Ref{{Name: "n", Token: token, TTL: second.TTL}})
	if out[0].Err != nil || out[0].State != lease.Held || out[0].Lease != second.TTL {
		t.Errorf("renewed: %+v", out[0])
	}
	q, err := b.Inspect(t.Context(), "n")
	if err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != second.ID {
		t.Errorf("inspect: %+v, %v", q, err)
	}
	leave(t, b, "n", second.ID)
	if v, _ := server.Do("GET", "lock:n"); v != nil {
		t.Errorf("the key has %q", v)
	}
}
