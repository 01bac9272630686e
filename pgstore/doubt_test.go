package pgstore

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/lease"
)

// A delayedRequest is the first request that contains text. It fails in the client, but can still be
// delivered to the server.
type delayedRequest struct {
	text   string
	fail   func() // called before the write fails
	caught atomic.Bool

	abandoned chan struct{} // closed when the client has closed conn; the fields below are then set
	conn      net.Conn
	data      []byte
}

func (r *delayedRequest) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &delayingConn{Conn: conn, request: r}, nil
}

// deliver sends the request and waits until the server has executed it.
func (r *delayedRequest) deliver(t *testing.T) {
	t.Helper()
	<-r.abandoned
	defer r.conn.Close()
	if err := r.conn.SetDeadline(time.Now().Add(long)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.conn.Write(r.data); err != nil {
		t.Fatal(err)
	}
	for responses := pgproto3.NewFrontend(r.conn, io.Discard); ; {
		response, err := responses.Receive()
		if err != nil {
			t.Fatal(err)
		}
		switch response := response.(type) {
		case *pgproto3.ErrorResponse:
			t.Fatal(response.Message)
		case *pgproto3.ReadyForQuery:
			return
		}
	}
}

type delayingConn struct {
	net.Conn

	request        *delayedRequest
	broken, closed atomic.Bool
}

func (c *delayingConn) Write(p []byte) (int, error) {
	if r := c.request; bytes.Contains(p, []byte(r.text)) && !r.caught.Swap(true) {
		r.conn, r.data = c.Conn, bytes.Clone(p)
		c.broken.Store(true)
		r.fail()
	}
	if c.broken.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *delayingConn) Read(p []byte) (int, error) {
	if c.broken.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return c.Conn.Read(p)
}

func (c *delayingConn) Close() error {
	if !c.broken.Load() {
		return c.Conn.Close()
	}
	if !c.closed.Swap(true) {
		close(c.request.abandoned)
	}
	return nil
}

func TestJoinThatArrivesAfterTheReleaseIsRejected(t *testing.T) {
	t.Parallel()
	for repeatedBy, canceled := range map[string]bool{"the store": false, "the caller": true} {
		t.Run("repeated by "+repeatedBy, func(t *testing.T) {
			const name = "delayed-job"
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			first := &delayedRequest{text: name, fail: func() {}, abandoned: make(chan struct{})}
			if canceled {
				first.fail = cancel
			}
			config := newPool(t, with(newSchema(t), "sslmode=disable")).Config()
			config.ConnConfig.DialFunc = first.dial
			pool, err := pgxpool.NewWithConfig(t.Context(), config)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(pool.Close)
			s, c := storeOn(t, pool, Options{}), claim(long)

			if st, err := s.Join(ctx, name, c); (err != nil) != canceled || st.NoEffect {
				t.Fatalf("Join = %v with NoEffect %t", err, st.NoEffect)
			}
			if canceled {
				join(t, s, name, c, lease.Held)
			}
			leave(t, s, name, c, lease.Held)
			first.deliver(t)
			acquire(t, s, name)
		})
	}
}
