package zkstore

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// joinShortSession acquires the lock with the longest TTL. A short session can expire on a busy
// machine, so errors are expected.
func joinShortSession(t *testing.T, s *Store) (st lease.Standing) {
	t.Helper()
	c := claim(s.o.Session - 2*tick)
	servertest.Eventually(t, servertest.Patience, "the lock", func() bool {
		st, _ = s.Join(testContext(t), "n", c)
		return st.State == lease.Held
	})
	return st
}

func TestPartitionedHolderExpiresBeforeNextGrant(t *testing.T) {
	f := newFixture(t)
	b, next := f.open(), claim(longTTL)
	f.Session = 2 * time.Second
	a := f.open()
	var partitioned atomic.Bool
	intercept(a, func(net.Conn, []byte) bool { return !partitioned.Load() })
	held := joinShortSession(t, a)
	partitioned.Store(true)
	st, err := b.Join(testContext(t), "n", next)
	check(t, err)
	awaitLock(t, b, next, st)
	if overlap := held.Asked.Add(held.Lease).Sub(elapsed.Now()); overlap > 0 {
		t.Errorf("two holders for %v", overlap)
	}
}

// The hold is lost even if no other claim has acquired the lock.
func TestHoldEndsWithItsSession(t *testing.T) {
	f := newFixture(t)
	s, c := f.open(), claim(longTTL)
	held := mustJoin(t, s, c, lease.Held)
	var notified atomic.Bool
	defer s.Notify(func(n driver.Notice) { notified.Store(n == driver.Notice{}) })()
	id := f.children(f.Root + aliveDir)[0]
	var ops []any
	for _, dir := range []string{aliveDir, beatDir, wakeDir} { // as the servers do on expiry
		ops = append(ops, &zk.DeleteRequest{Path: f.Root + dir + "/" + id, Version: -1})
	}
	_, err := f.raw.Multi(ops...)
	check(t, err)
	servertest.Eventually(t, servertest.Patience, "a notice", notified.Load)
	if out := renew(testContext(t), s, c, held); out.Err != nil || out.State != lease.Gone {
		t.Errorf("Renew in a new session = %v, %v; want gone", out.State, out.Err)
	}
	if again := mustJoin(t, s, c, lease.Held); again.Ticket <= held.Ticket {
		t.Errorf("ticket %d after %d", again.Ticket, held.Ticket)
	}
}

func TestLockSurvivesServerRestart(t *testing.T) {
	t.Parallel()
	server := startServer(t)
	s, c := newStore(t, server.Addrs(), Options{}), claim(longTTL)
	held := mustJoin(t, s, c, lease.Held)
	server.Restart(0)
	awaitConnection(t, s)
	if out := renew(testContext(t), s, c, held); out.State != lease.Held {
		t.Errorf("Renew = %v, %v; want held", out.State, out.Err)
	}
}

// On its own, the client would wait for two thirds of the session timeout, longer than this test.
func TestSilentServerIsLeft(t *testing.T) {
	t.Parallel()
	links := []*servertest.Link{servertest.NewLink(t, sharedServer()[0], 0), servertest.NewLink(t, sharedServer()[0], 0)}
	s, err := New([]string{links[0].Addr(), links[1].Addr()}, Options{Root: "/" + lease.NewID(), Tick: tick, Session: 2 * longTTL})
	check(t, err)
	defer exit(s)
	var current atomic.Value
	s.dial = func(network, address string, timeout time.Duration) (net.Conn, error) {
		current.Store(address)
		return net.DialTimeout(network, address, timeout)
	}
	var held lease.Standing
	c := claim(longTTL)
	servertest.Eventually(t, servertest.Patience, "the lock", func() bool {
		held, _ = s.Join(testContext(t), "n", c)
		return held.State == lease.Held
	})
	for _, link := range links {
		if link.Addr() == current.Load() {
			link.Block()
			break
		}
	}
	servertest.Eventually(t, servertest.Patience, "a renewal", func() bool { return renew(testContext(t), s, c, held).State == lease.Held })
}

func TestStoreReconnectsAfterDataLoss(t *testing.T) {
	f := newFixture(t)
	empty := startServer(t).Addr(0)
	f.Session = 2 * time.Second
	s := f.open()
	var lost atomic.Bool
	s.dial = func(network, address string, timeout time.Duration) (net.Conn, error) {
		if lost.Load() {
			return net.DialTimeout(network, empty, timeout)
		}
		conn, err := net.DialTimeout(network, address, timeout)
		return interceptedConn{conn, func(net.Conn, []byte) bool { return !lost.Load() }}, err
	}
	before := joinShortSession(t, s)
	lost.Store(true)
	if after := joinShortSession(t, s); after.Ticket <= before.Ticket {
		t.Errorf("ticket %d after %d", after.Ticket, before.Ticket)
	}
}

func TestAbandonedSessionIsReleasedByItsSuccessor(t *testing.T) {
	f := newFixture(t)
	s := f.open()
	var partitioned atomic.Bool
	intercept(s, func(conn net.Conn, _ []byte) bool {
		if partitioned.Load() {
			conn.Close()
		}
		return true
	})
	mustJoin(t, s, claim(longTTL), lease.Held)
	sess, err := s.currentSession()
	check(t, err)
	partitioned.Store(true)
	sess.close()
	partitioned.Store(false)
	mustJoin(t, s, claim(longTTL), lease.Held)
}

func TestCallsTimeOutOnFrozenServer(t *testing.T) {
	t.Parallel()
	server := startServer(t)
	s, c := newStore(t, server.Addrs(), Options{}), claim(longTTL)
	held := mustJoin(t, s, c, lease.Held)
	server.Freeze(0)
	defer server.Thaw(0)
	for op, call := range map[string]func(ctx context.Context) error{
		"Join":    func(ctx context.Context) error { _, err := s.Join(ctx, "n", claim(longTTL)); return err },
		"Leave":   func(ctx context.Context) error { _, err := s.Leave(ctx, "n", c.ID, 0, lease.Seal{}); return err },
		"Inspect": func(ctx context.Context) error { _, err := s.Inspect(ctx, "n"); return err },
		"Status":  func(ctx context.Context) error { _, err := s.Status(ctx); return err },
		"Renew":   func(ctx context.Context) error { return renew(ctx, s, c, held).Err },
		"Names": func(ctx context.Context) error {
			for _, err := range s.Names(ctx, "") {
				return err
			}
			return nil
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		err := call(ctx)
		cancel()
		if !isFault(err, driver.Unavailable) || !errors.Is(err, context.DeadlineExceeded) || driver.Crowded(err) {
			t.Errorf("%s: error = %v, crowded = %v", op, err, driver.Crowded(err))
		}
	}
}

func TestGrantedSessionLimitsTTL(t *testing.T) {
	f := newFixture(t)
	f.Session = 2 * time.Hour
	s, want := f.open(), Status{Session: time.Hour, MaxTTL: time.Hour - 2*tick}
	if status, err := s.Status(testContext(t)); status != want {
		t.Errorf("Status = %+v, %v; want %+v", status, err, want)
	}
	_, err := s.Join(testContext(t), "n", claim(time.Hour))
	if !isFault(err, driver.Refused) || !strings.Contains(err.Error(), want.MaxTTL.String()) {
		t.Errorf("error = %v, want one that names %v", err, want.MaxTTL)
	}
	mustJoin(t, s, claim(want.MaxTTL), lease.Held)
}
