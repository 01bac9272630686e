//go:build unix

package servertest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// Proxy starts etcd's gRPC proxy in front of the cluster and returns its address. It runs until the
// test ends.
func (c *EtcdCluster) Proxy() string {
	c.t.Helper()
	return c.ProxyThrough(c.Addrs())
}

// ProxyThrough is like Proxy, but the proxy reaches the members at the given addresses.
func (c *EtcdCluster) ProxyThrough(endpoints []string) string {
	c.t.Helper()
	port, err := freePort()
	if err != nil {
		c.t.Fatal(err)
	}
	addr, dir := fmt.Sprint("127.0.0.1:", port), filepath.Join(c.dir, fmt.Sprint("proxy", port))
	output, err := os.Create(dir + ".log")
	if err != nil {
		c.t.Fatal(err)
	}
	defer output.Close()
	_, err = c.group.start(output, c.dir, nil, "etcd", "grpc-proxy", "start",
		"--endpoints", strings.Join(endpoints, ","), "--listen-addr", addr, "--advertise-client-url", addr, "--data-dir", dir)
	if err != nil {
		c.t.Fatal(err)
	}
	Eventually(c.t, Patience, "the gRPC proxy", func() bool {
		conn, err := new(net.Dialer).DialContext(c.t.Context(), "tcp", addr)
		return err == nil && conn.Close() == nil
	})
	return addr
}
