package checkup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/hangup"
)

// ErrLimitedProxy reports a proxy that closes the connection on commands that redlatch needs.
var ErrLimitedProxy = errors.New("this is a proxy such as twemproxy, which supports too few commands")

// proxied adds ErrLimitedProxy to err if the server responds to PING but disconnects on HELLO.
func proxied(ctx context.Context, c *redis.Client, err error) error {
	if !hangup.Conn(err) {
		return err
	}
	if !responds(ctx, c, "PING") || responds(ctx, c, "HELLO") {
		return err
	}
	return fmt.Errorf("%w at HELLO, although PING succeeds: %w", err, ErrLimitedProxy)
}

// responds reports whether the server responds to a command on a new connection.
func responds(ctx context.Context, c *redis.Client, command string) bool {
	o := c.Options()
	conn, err := o.Dialer(ctx, o.Network, o.Addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second)) // fails only if the connection is closed
	if _, err := fmt.Fprintf(conn, "*1\r\n$%d\r\n%s\r\n", len(command), command); err != nil {
		return false
	}
	n, _ := conn.Read(make([]byte, 1))
	return n == 1
}
