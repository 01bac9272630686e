package pgstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// cancelRequestCode follows the length at the start of a cancel request.
const cancelRequestCode = 80877102

// An observedStore counts its cancel requests, and can delay a statement.
type observedStore struct {
	*Store

	link      *servertest.Link
	closePool func()

	trap           atomic.Pointer[string] // the next statement with this text blocks the link
	trapped        chan struct{}
	openConns      atomic.Int64
	cancelRequests atomic.Int64
}

var clientKinds = []string{"pooled", "single", "sql"}

func newObservedStore(t *testing.T, address, kind string) *observedStore {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	s := &observedStore{link: servertest.NewLink(t, u.Host, time.Millisecond), trapped: make(chan struct{})}
	u.Host = s.link.Addr()
	config, err := pgxpool.ParseConfig(with(u.String(), "default_query_exec_mode=exec&connect_timeout=600"))
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.DialFunc = s.dial
	if kind == "sql" {
		db := stdlib.OpenDB(*config.ConnConfig, stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return true }))
		s.closePool = func() { db.Close() }
		s.Store, err = NewSQL(db, Options{})
		if err != nil {
			t.Fatal(err)
		}
	} else {
		config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return true }
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		s.Store, s.closePool = storeOn(t, pool, connectionModes[kind]), pool.Close
	}
	s.sweeper.interval = never
	return s
}

func (s *observedStore) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	s.openConns.Add(1)
	return &observedConn{Conn: conn, store: s}, nil
}

// interrupt starts call, calls end while the statement is in flight, and waits for call to return.
// The link stays blocked.
func (s *observedStore) interrupt(t *testing.T, statement string, call func() error, end func()) {
	t.Helper()
	s.trap.Store(&statement)
	returned := make(chan error, 1)
	go func() { returned <- call() }()
	select {
	case <-s.trapped:
	case err := <-returned:
		t.Fatalf("the call returned %v without sending %q", err, statement)
	}
	end()
	if err := <-returned; err == nil {
		t.Error("the call succeeded without a response")
	}
}

// finish closes all connections, and returns an error if any has sent a cancel request. pgx sends
// that request before it closes the connection.
func (s *observedStore) finish(t *testing.T) error {
	t.Helper()
	s.link.Unblock()
	s.Close()
	s.closePool()
	servertest.Eventually(t, servertest.Patience, "the connections to close", func() bool { return s.openConns.Load() == 0 })
	if n := s.cancelRequests.Load(); n > 0 {
		return fmt.Errorf("the Store sent %d cancel requests", n)
	}
	return nil
}

type observedConn struct {
	net.Conn

	store  *observedStore
	closed sync.Once
}

func (c *observedConn) Write(p []byte) (int, error) {
	s := c.store
	if len(p) >= 8 && binary.BigEndian.Uint32(p[4:]) == cancelRequestCode {
		s.cancelRequests.Add(1)
	}
	if text := s.trap.Load(); text != nil && bytes.Contains(p, []byte(*text)) {
		first := s.trap.CompareAndSwap(text, nil)
		if first {
			s.link.Block()
			defer close(s.trapped)
		}
	}
	return c.Conn.Write(p)
}

func (c *observedConn) Close() error {
	c.closed.Do(func() { c.store.openConns.Add(-1) })
	return c.Conn.Close()
}

// forEachClient runs attempt with a new Store and lock name. A machine that stalls for
// statementGrace causes a legitimate cancel request.
func forEachClient(t *testing.T, address string, kinds []string, attempt func(t *testing.T, s *observedStore, name string) error) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			servertest.RetryIfSlow(t, statementGrace, func() error {
				return attempt(t, newObservedStore(t, address, kind), lease.NewID())
			})
		})
	}
}

func TestEndedJoinSendsNoCancelRequestAndLeavesNoClaim(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	other := newStore(t, address, Options{})
	acquire(t, other, "creates the table")
	for _, tc := range []struct {
		step, statement string
		holders         int
		kinds           []string
	}{
		{"lookup", locateSQL, 0, clientKinds},
		{"ping", "-- ping", 0, []string{"pooled", "sql"}},
		{"grant", other.table.Load().join, 0, clientKinds},
		{"write", other.table.Load().write.one, 1, clientKinds},
	} {
		t.Run(tc.step, func(t *testing.T) {
			forEachClient(t, address, tc.kinds, func(t *testing.T, s *observedStore, name string) error {
				for range tc.holders {
					acquire(t, other, name)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				c := claim(long)
				s.interrupt(t, tc.statement, func() error {
					_, err := s.Join(ctx, name, c)
					return err
				}, cancel)
				s.link.Unblock()
				if _, err := s.Leave(t.Context(), name, c.ID, 0, lease.Seal{}); err != nil {
					t.Error(err)
				}
				result := s.finish(t)
				if q, err := other.Inspect(t.Context(), name); err != nil || len(q.Claims) != tc.holders {
					t.Errorf("Inspect = %v, %v; want %d claims", q.Claims, err, tc.holders)
				}
				return result
			})
		})
	}
}

func TestFastJoinSendsNoCancelRequestToAPooler(t *testing.T) {
	t.Parallel()
	forEachClient(t, postgres.Bouncer(t), clientKinds, func(t *testing.T, s *observedStore, name string) error {
		acquire(t, s.Store, lease.NewID())
		s.joinWasFast.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.interrupt(t, s.table.Load().join, func() error {
			_, err := s.Join(ctx, name, claim(long))
			return err
		}, cancel)
		return s.finish(t)
	})
}

func TestDirectConnectionIsRecognized(t *testing.T) {
	t.Parallel()
	for mode, o := range connectionModes {
		s := newStore(t, newSchema(t), o)
		acquire(t, s, "n")
		if !s.table.Load().direct {
			t.Errorf("%s: the Store assumes a pooler", mode)
		}
	}
}

func TestEndedRenewalSendsNoCancelRequest(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	for step, tc := range map[string]struct {
		statement string
		names     int
	}{
		"begin": {"begin isolation", 1}, "lock": {"first_queue", 1}, "commit": {"commit\x00", 1}, "several names": {"WITH unchanged", 2},
	} {
		t.Run(step, func(t *testing.T) {
			forEachClient(t, address, []string{"single"}, func(t *testing.T, s *observedStore, _ string) error {
				var refs []driver.Ref
				for range tc.names {
					refs = append(refs, acquire(t, s.Store, lease.NewID()).ref(long))
				}
				s.lockOnRenewal.at(refs[0].Name).Store(true) // makes the update a transaction
				ctx, cancel := context.WithTimeout(t.Context(), long)
				defer cancel()
				s.interrupt(t, tc.statement, func() error { return s.Renew(ctx, refs)[0].Err }, cancel)
				return s.finish(t)
			})
		})
	}
}

func TestCloseSendsNoCancelRequest(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	for statement, call := range map[string]func(*Store) error{
		"LISTEN": func(s *Store) error { return s.Listening(t.Context()) },
		"DELETE": func(s *Store) error { return s.sweep(s.tasks.Context()) },
	} {
		t.Run(statement, func(t *testing.T) {
			forEachClient(t, address, []string{"single"}, func(t *testing.T, s *observedStore, name string) error {
				acquire(t, s.Store, name)
				var closing sync.WaitGroup
				defer closing.Wait()
				s.interrupt(t, statement, func() error { return call(s.Store) }, func() { closing.Go(func() { s.Close() }) })
				return s.finish(t)
			})
		})
	}
}

// A timeout of the pool's ping would also send a cancel request.
func TestPingOutlastsAShortDeadline(t *testing.T) {
	start := time.Now()
	ctx, cancel := context.WithDeadline(t.Context(), start)
	defer cancel()
	if deadline, _ := (pingContext{ctx}).Deadline(); deadline.Sub(start) < statementGrace {
		t.Errorf("the ping has %v, want %v", deadline.Sub(start), statementGrace)
	}
}

func TestGraceIsCountedFromTheStartOfAStatement(t *testing.T) {
	const brief = statementGrace / 10
	for _, tc := range []struct{ timeout, limit, want time.Duration }{
		{0, long, 0},
		{brief, long, statementGrace},
		{brief, brief, brief},
		{lease.CallTimeout, long, lease.CallTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			ctx, cancel := context.WithTimeout(limitGrace(t.Context(), start.Add(tc.limit)), tc.timeout)
			defer cancel()
			statement, finish := withGrace(ctx)
			defer finish()
			<-statement.Done()
			if got := time.Since(start); got != tc.want {
				t.Errorf("timeout %v, limit %v: interrupted after %v, want %v", tc.timeout, tc.limit, got, tc.want)
			}
		})
	}
}

func TestHungStatementIsCanceled(t *testing.T) {
	t.Parallel()
	s := newObservedStore(t, newSchema(t), "single")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.interrupt(t, locateSQL, func() error {
		_, err := s.Inspect(ctx, "n")
		return err
	}, cancel)
	servertest.Eventually(t, servertest.Patience, "a cancel request", func() bool { return s.cancelRequests.Load() > 0 })
	s.link.Unblock()
	acquire(t, s.Store, "n")
	s.closePool()
}
