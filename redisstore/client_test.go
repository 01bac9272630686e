//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/testclient"
)

// testHook is a go-redis hook with optional callbacks.
type testHook struct {
	dial redis.DialHook
	// around wraps each round trip, whether a single command or a pipeline.
	around func(ctx context.Context, cmds []redis.Cmder, send func() error) error
}

func (h testHook) DialHook(next redis.DialHook) redis.DialHook {
	if h.dial == nil {
		return next
	}
	return h.dial
}

func (h testHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	if h.around == nil {
		return next
	}
	return func(ctx context.Context, cmd redis.Cmder) error {
		return h.around(ctx, []redis.Cmder{cmd}, func() error { return next(ctx, cmd) })
	}
}

func (h testHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	if h.around == nil {
		return next
	}
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.around(ctx, cmds, func() error { return next(ctx, cmds) })
	}
}

// warmUp acquires and releases enough free names for the Store to use its fast path.
func warmUp(t *testing.T, s *Store) *Store {
	t.Helper()
	for range 2 * batchScore {
		name, c := "warm"+ownName(), claim(long)
		join(t, s, name, c, lease.Held)
		leave(t, s, name, c.ID)
	}
	return s
}

// acquire acquires a free name and returns the reference that renews it.
func acquire(t *testing.T, s *Store, name string) driver.Ref {
	t.Helper()
	c := claim(long)
	st := join(t, s, name, c, lease.Held)
	return driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: c.TTL}
}

func mustRenew(t *testing.T, s *Store, ref driver.Ref, want lease.State) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	if out := s.Renew(ctx, []driver.Ref{ref})[0]; out.Err != nil || out.State != want {
		t.Fatalf("Renew = %v, %v; want %v", out.State, out.Err, want)
	}
}

func TestLocksFollowAMovedEndpoint(t *testing.T) {
	t.Parallel()
	old, next := serveInTime(t), serveInTime(t)
	var target atomic.Value
	target.Store(old.Addr())
	s := warmUp(t, storeWith(t, &redis.Options{
		Addr: old.Addr(), ConnMaxLifetime: 200 * time.Millisecond,
		Dialer: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", target.Load().(string))
		},
	}, Options{}))
	held := acquire(t, s, "held")
	mustRenew(t, s, held, lease.Held)
	target.Store(next.Addr())
	eventually(t, "an acquire on the new server", func() bool {
		return mustDo(t, next, "EXISTS", "lock:"+acquire(t, s, ownName()).Name) == int64(1)
	})
	eventually(t, "a renewal on the new server", func() bool {
		out := s.Renew(t.Context(), []driver.Ref{held})[0]
		return out.Err == nil && out.State == lease.Gone
	})
}

func TestReleaseAfterRestartReportsTheLoss(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	s := warmUp(t, withoutIndex(newStore(t, server.Addr(), Options{})))
	held := acquire(t, s, "n")
	server.Kill()
	server.Restart()
	if st := leave(t, s, "n", held.Token.ID); st.State != lease.Gone || !st.Once {
		t.Errorf("Leave = %+v, want Gone on the first attempt", st)
	}
}

func TestAcquireAfterIdleConnectionsClose(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	s := warmUp(t, storeWith(t, &redis.Options{Network: "unix", Addr: server.Socket(), MaxRetries: -1}, Options{}))
	mustDo(t, server, "CLIENT", "KILL", "TYPE", "normal")
	acquire(t, s, "n")
}

// closingProxyConn appends an error to a response and then closes, like a proxy that shuts down.
type closingProxyConn struct {
	net.Conn
	armed *atomic.Bool
}

func (c closingProxyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil && c.armed.Swap(false) {
		n += copy(b[n:], "-ERR proxy is shutting down\r\n")
		c.Conn.Close()
	}
	return n, err
}

func TestUnsolicitedResponseDoesNotPanic(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	var armed atomic.Bool
	s := storeWith(t, &redis.Options{Addr: server.Addr(), Dialer: func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := net.Dial(network, addr)
		return closingProxyConn{conn, &armed}, err
	}}, Options{})
	warmUp(t, s)
	admin := clientOf(t, &redis.Options{Addr: server.Addr()})
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range 40 {
				if i%10 == 5 {
					armed.Store(true)
				}
				name, c := ownName(), claim(long)
				if st, err := s.Join(t.Context(), name, c); err == nil {
					want := lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}.String()
					if got := admin.Get(t.Context(), "lock:"+name).Val(); got != want {
						t.Errorf("the lock key is %q, want %q", got, want)
					}
				}
			}
		})
	}
	wg.Wait()
}

func TestEveryConnectionUsesTheDialHook(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	var bypassed atomic.Int32
	s := storeWith(t, &redis.Options{Addr: server.Addr(), Dialer: func(context.Context, string, string) (net.Conn, error) {
		bypassed.Add(1)
		return nil, io.ErrClosedPipe
	}}, Options{})
	s.client.AddHook(testHook{dial: func(_ context.Context, network, addr string) (net.Conn, error) { return net.Dial(network, addr) }})
	mustRenew(t, s, acquire(t, warmUp(t, s), "n"), lease.Held)
	join(t, s, "n", claim(long), lease.Waiting)
	if n := bypassed.Load(); n > 0 {
		t.Errorf("%d connections bypassed the hook", n)
	}
}

func TestKeyPrefixHookAppliesToEveryCall(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	s := warmUp(t, newStore(t, server.Addr(), Options{}))
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		for _, cmd := range cmds {
			if args := cmd.Args(); cmd.Name() == "eval" || cmd.Name() == "evalsha" {
				for i := range args[2].(int) {
					args[3+i] = fmt.Sprint("tenant:", args[3+i])
				}
			}
		}
		return send()
	}})
	held := acquire(t, s, "n")
	if got := mustDo(t, server, "GET", "tenant:lock:n"); got != held.Token.String() {
		t.Errorf("the prefixed key is %v", got)
	}
	mustRenew(t, s, held, lease.Held)
	if st := leave(t, s, "n", held.Token.ID); st.State != lease.Held {
		t.Errorf("Leave = %+v", st)
	}
}

func TestClosedClientStopsTheStore(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	s := warmUp(t, newStore(t, server.Addr(), Options{}))
	held, waiter := acquire(t, s, "n"), claim(long)
	mustRenew(t, s, held, lease.Held)
	join(t, s, "n", waiter, lease.Waiting)
	leave(t, s, "n", waiter.ID)
	leave(t, s, "n", held.Token.ID)
	s.client.Close()
	if _, err := s.Join(t.Context(), "other", claim(long)); !errors.Is(err, redis.ErrClosed) {
		t.Errorf("Join = %v, want %v", err, redis.ErrClosed)
	}
	var stopped atomic.Bool
	go func() {
		s.work.Wait()
		stopped.Store(true)
	}()
	eventually(t, "the goroutines to stop", stopped.Load)
	eventually(t, "the connections to close", func() bool { return server.Info("clients")["connected_clients"] == "1" })
}

func TestClientSideFailoverIsRejected(t *testing.T) {
	t.Parallel()
	wrap := func(c redis.UniversalClient) testclient.Wrapper { return testclient.Wrapper{UniversalClient: c} }
	addr := serve(t).Addr()
	client, ring := clientOf(t, &redis.Options{Addr: addr}), redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": addr}})
	defer ring.Close()
	for name, c := range map[string]redis.UniversalClient{
		"MultiDBClient":         testclient.MultiDB{Client: client},
		"wrapped MultiDBClient": wrap(testclient.MultiDB{Client: client}),
		"embedded Ring":         testclient.Ring{Ring: ring},
		"Ring wrapped twice":    new(wrap(wrap(ring))),
		"unexported field":      testclient.Unexported(ring),
	} {
		if _, err := New(c, Options{}); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	if _, err := New(wrap(client), Options{}); err != nil {
		t.Errorf("wrapped Client: %v", err)
	}
}

// fixedCredentials is a streaming credentials provider that never rotates its password.
type fixedCredentials string

func (p fixedCredentials) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return auth.NewBasicCredentials("default", string(p)), func() error { return nil }, nil
}

func TestRenewalConnectsWithStreamingCredentials(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "secret"})
	o := &redis.Options{Addr: server.Addr(), StreamingCredentialsProvider: fixedCredentials("secret")}
	mustRenew(t, storeWith(t, o, Options{}), acquire(t, storeWith(t, o, Options{}), "n"), lease.Held)
}

func TestPlainModeDoesNotPanicWithStreamingCredentials(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "secret"})
	p, err := NewPlain(clientOf(t, &redis.Options{Addr: server.Addr(), StreamingCredentialsProvider: fixedCredentials("secret")}), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	acquire(t, p.plainStore, "n")
}

func TestRestartMarkDoesNotPanicWithStreamingCredentials(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "secret"})
	s := storeWith(t, &redis.Options{Addr: server.Addr(), StreamingCredentialsProvider: fixedCredentials("secret")}, Options{})
	s.keepMark("run")
	s.work.Wait()
	acquire(t, s, "n")
}
