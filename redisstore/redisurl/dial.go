package redisurl

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
)

// dialer returns a dial function that reloads the URL's TLS files for each connection.
func dialer(u storeurl.URL, timeout time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		config, err := u.TLSConfig()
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
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	// The connection is broken, so this read cannot consume a response.
	if c.SetReadDeadline(time.Now().Add(100*time.Millisecond)) == nil {
		if _, alert := c.Read(make([]byte, 1)); opener.IsTLSAlert(alert) {
			return n, alert
		}
	}
	return n, err
}
