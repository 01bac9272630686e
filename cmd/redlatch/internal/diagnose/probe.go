package diagnose

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// probeTimeout bounds each step of a diagnostic connection.
const probeTimeout = time.Second

// probeHosts returns a hint for an etcd cluster or ZooKeeper ensemble that does not respond, based on
// the first host that accepts a connection.
func probeHosts(u storeurl.URL) string {
	hint := hintUnreachable
	for _, host := range u.Hosts {
		conn, err := net.DialTimeout("tcp", host, probeTimeout)
		if err != nil {
			hint = err.Error() + ": " + hintFor(err, hintUnreachable)
			continue
		}
		_ = conn.SetDeadline(time.Now().Add(probeTimeout))
		hint = probeConn(u, host, conn)
		_ = conn.Close()
		break
	}
	return hint
}

func probeConn(u storeurl.URL, host string, conn net.Conn) string {
	const causes = "the server is overloaded or unresponsive, has no quorum, or is another service"
	if !u.TLS {
		return fmt.Sprintf("%s accepts connections: %s; if it requires TLS, use %ss://", host, causes, u.Scheme)
	}
	for _, path := range []string{u.CA, u.Cert, u.Key} {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return hintUnreachable // the store has already consumed the pipe
		}
	}
	config, err := u.TLSConfig()
	if err != nil {
		return err.Error()
	}
	config.ServerName = storeurl.ServerName(host)
	client := tls.Client(conn, config)
	err = client.Handshake()
	if err == nil {
		// In TLS 1.3, the rejection of a client certificate arrives after the handshake.
		_, err = client.Read(make([]byte, 1))
		if !opener.IsTLSAlert(err) {
			return fmt.Sprintf("%s accepts TLS connections: %s", host, causes)
		}
	}
	if hint := hintFor(err, ""); hint != "" {
		return fmt.Sprintf("%s: %s: %s", host, lease.Printable(err.Error()), hint)
	}
	return fmt.Sprintf("%s accepts connections: %s; if it does not use TLS, use %s:// on a trusted network", host, causes, strings.TrimSuffix(u.Scheme, "s"))
}
