package main

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/storeurl"
)

// redisDialer returns a dial function that reloads the URL's TLS files for each connection.
func redisDialer(u storeurl.URL, timeout time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		config, err := tlsConfig(u)
		if err != nil {
			return nil, err
		}
		conn, err := redis.NewDialer(&redis.Options{DialTimeout: timeout, TLSConfig: config})(ctx, network, addr)
		if err != nil || config == nil {
			return conn, err
		}
		return &tlsAlertConn{conn}, nil
	}
}

// tlsAlertConn reports a pending TLS alert in place of a write error. In TLS 1.3 the server verifies
// the client's certificate after the client has finished its handshake. If it then sends an alert
// and resets the connection, a writer sees only the reset.
type tlsAlertConn struct{ net.Conn }

func (c *tlsAlertConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err == nil || isTimeout(err) {
		return n, err
	}
	// The connection is broken, so this read cannot consume a response.
	if c.SetReadDeadline(time.Now().Add(100*time.Millisecond)) == nil {
		if _, alert := c.Read(make([]byte, 1)); isTLSAlert(alert) {
			return n, alert
		}
	}
	return n, err
}

// isTLSAlert reports whether the peer sent a TLS alert. crypto/tls exports no type for it.
func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

func isTimeout(err error) bool {
	network, ok := errors.AsType[net.Error](err)
	return ok && network.Timeout()
}
