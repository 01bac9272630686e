package redisurl

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// refusingServer returns the address of a server that sends an error to each new connection, and
// responds to nothing else. A real server applies protected mode only to other hosts.
func refusingServer(t *testing.T, message string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.WriteString(conn, "-"+message+"\r\n")
				_ = conn.(*net.TCPConn).CloseWrite()
				_, _ = io.Copy(io.Discard, conn)
			}()
		}
	}()
	return listener.Addr().String()
}

func TestReasonForARefusedConnectionIsReported(t *testing.T) {
	t.Parallel()
	for message, isOutage := range map[string]bool{
		"ERR max number of clients reached":         true,
		"DENIED Redis is running in protected mode": false,
	} {
		for _, scheme := range []string{"redis://", "redis+cluster://"} {
			u, err := storeurl.Parse(scheme + refusingServer(t, message))
			if err != nil {
				t.Fatal(err)
			}
			conn, err := open(t.Context(), u, opener.Options{Configure: func(any) {}})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_, err = conn.Store.Join(t.Context(), "n", lease.Claim{ID: lease.NewID(), TTL: time.Minute})
			if err == nil || !strings.Contains(err.Error(), message) || driver.Outage(err) != isOutage {
				t.Errorf("%s: Join = %v, with outage %v; want %q and %v", scheme, err, driver.Outage(err), message, isOutage)
			}
		}
	}
}
