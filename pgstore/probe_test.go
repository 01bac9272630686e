package pgstore

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A lateConn is a direct connection that looks like a transaction pooler's in the worst case. Its process
// ID is made up, its session never changes, and each notification follows the next response.
type lateConn struct {
	net.Conn

	server   *bufio.Reader
	ready    bytes.Buffer
	withheld bytes.Buffer
	greeting []byte // messages to add to the login
}

// newLateStore returns a Store with SingleConnection whose connections are lateConns.
func newLateStore(t *testing.T, greeting []byte) *Store {
	t.Helper()
	config, err := pgxpool.ParseConfig(postgres.URL())
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &lateConn{Conn: conn, server: bufio.NewReaderSize(conn, 1<<16), greeting: greeting}, nil
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return storeOn(t, pool, Options{SingleConnection: true})
}

func (c *lateConn) Read(p []byte) (int, error) {
	for c.ready.Len() == 0 {
		if err := c.receiveMessage(); err != nil {
			return 0, err
		}
	}
	return c.ready.Read(p)
}

// receiveMessage consumes nothing if a deadline interrupts it.
func (c *lateConn) receiveMessage() error {
	const (
		backendKeyData       = 'K'
		notificationResponse = 'A'
		readyForQuery        = 'Z'
		headerSize           = 5 // a type and a length, which includes itself
	)
	header, err := c.server.Peek(headerSize)
	if err != nil {
		return err
	}
	message, err := c.server.Peek(1 + int(binary.BigEndian.Uint32(header[1:])))
	if err != nil {
		return err
	}
	switch message[0] {
	case backendKeyData:
		binary.BigEndian.PutUint32(message[headerSize:], 1)
		c.ready.Write(message)
		c.ready.Write(c.greeting)
	case notificationResponse:
		c.withheld.Write(message)
	case readyForQuery:
		c.ready.Write(message)
		c.ready.Write(c.withheld.Bytes())
		c.withheld.Reset()
	default:
		c.ready.Write(message)
	}
	_, err = c.server.Discard(len(message))
	return err
}

func listeningChannels(t *testing.T, s *Store) []string {
	t.Helper()
	channels, err := collect(t.Context(), s.db, column[string], "SELECT pg_listening_channels()")
	if err != nil {
		t.Fatal(err)
	}
	return channels
}

func TestNotificationThatFollowsAResponseProvesNothing(t *testing.T) {
	t.Parallel()
	s := newLateStore(t, nil)
	s.listen()
	servertest.Eventually(t, servertest.Patience, "the probe's result", func() bool {
		_ = s.db.query(t.Context(), ignore, "SELECT 1") // the response could carry a notification
		status := s.listener.status()
		return status == nil || errors.Is(status, errNoNotifications)
	})
	if s.listener.status() == nil {
		t.Error("the Store relies on notifications")
	}
	if channels := listeningChannels(t, s); len(channels) > 0 {
		t.Errorf("the Store listens on %q", channels)
	}
}

func TestPoolerThatReportsTransactionModeIsNotProbed(t *testing.T) {
	t.Parallel()
	greeting, err := (&pgproto3.ParameterStatus{Name: "pgbouncer.pool_mode", Value: "transaction"}).Encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	s := newLateStore(t, greeting) // a probe could only time out
	servertest.Eventually(t, servertest.Patience, "the Store to accept the report", func() bool {
		return errors.Is(s.Listening(t.Context()), errSharedSession)
	})
}

func TestProbeLeavesNoListenerInATransactionPooler(t *testing.T) {
	t.Parallel()
	pooler := postgres.BouncerWith(t, "pool_mode = transaction\ndefault_pool_size = 1")
	for name, o := range connectionModes {
		s := newStore(t, with(pooler, "default_query_exec_mode=exec"), o)
		servertest.Eventually(t, servertest.Patience, "the probe to fail", func() bool {
			return errors.Is(s.Listening(t.Context()), errNoNotifications)
		})
		if channels := listeningChannels(t, s); len(channels) > 0 {
			t.Errorf("%s: the pooler's session listens on %q", name, channels)
		}
	}
}

// The Store's own statements bypass the pooler, so only the change of the session can reveal it.
func TestProbeRejectsAConnectionWhoseSessionChanges(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	for _, tt := range []struct {
		settings string
		want     error
	}{
		{"pool_mode = session", nil},
		{"pool_mode = transaction\nserver_lifetime = 0", errSharedSession}, // each session is used once
	} {
		conn, err := pgx.Connect(t.Context(), postgres.BouncerWith(t, tt.settings))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.checkOwnSession(t.Context(), conn); !errors.Is(err, tt.want) {
			t.Errorf("with %q, the check returned %v, want %v", tt.settings, err, tt.want)
		}
		if err := conn.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// With several hosts in the URL, the probe's connection can reach the server when the pooler is full.
func TestProbeThatBypassesThePoolerProvesNothing(t *testing.T) {
	t.Parallel()
	pooler, err := url.Parse(postgres.BouncerWith(t, "pool_mode = transaction\nmax_client_conn = 1"))
	if err != nil {
		t.Fatal(err)
	}
	address := strings.Replace(postgres.URL(), postgres.Addr(), pooler.Host+","+postgres.Addr(), 1)
	s := newStore(t, address, Options{SingleConnection: true})
	if s.Listening(t.Context()) == nil {
		t.Error("the Store relies on notifications")
	}
}
