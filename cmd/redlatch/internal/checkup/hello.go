package checkup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// ErrLimitedProxy reports a proxy that closes the connection on commands that redlatch needs.
var ErrLimitedProxy = errors.New("this is a proxy such as twemproxy, which supports too few commands")

// proxied adds ErrLimitedProxy to err if the server responds to PING but disconnects on HELLO.
func proxied(ctx context.Context, c *redis.Client, err error) error {
	if !Disconnected(err) {
		return err
	}
	if !responds(ctx, c, "PING") || responds(ctx, c, "HELLO") {
		return err
	}
	return fmt.Errorf("%w at HELLO, although PING succeeds: %w", err, ErrLimitedProxy)
}

// Disconnected reports whether the server closed the connection instead of responding.
func Disconnected(err error) bool {
	const wsaAborted, wsaReset syscall.Errno = 10053, 10054 // on Windows
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, wsaAborted) || errors.Is(err, wsaReset)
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
