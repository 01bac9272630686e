//go:build unix

package servertest

import (
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
)

// A partitionable server has a loopback address of its own, on which it listens and from which it
// connects. Its peers and clients know it by Addr, where a Link tells them apart by their addresses.

// ClientHost is the address from which every client connects, except a partitionable server.
const ClientHost = "127.0.0.1"

var hostsUsed atomic.Uint32

func newHost() string { return fmt.Sprint("127.0.1.", 1+hostsUsed.Add(1)%254) }

func (s *RedisServer) partitionArgs() []string {
	if !s.config.Partitionable {
		return nil
	}
	return []string{"--bind-source-addr", s.host, "--cluster-announce-ip", ClientHost}
}

func (s *RedisServer) startLinks() error {
	for _, port := range []string{strconv.Itoa(s.port), strconv.Itoa(s.bus)} {
		link, err := startLink(net.JoinHostPort(ClientHost, port), net.JoinHostPort(s.host, port))
		if err != nil {
			return err
		}
		s.links = append(s.links, link)
	}
	return nil
}

// Host returns the address from which the server connects to its peers.
func (s *RedisServer) Host() string { return s.host }

// DirectAddr is like Addr, but BlockFrom does not affect connections to it.
func (s *RedisServer) DirectAddr() string { return net.JoinHostPort(s.host, strconv.Itoa(s.port)) }

// BlockFrom silently holds back the traffic of connections from the hosts, until Unblock. It needs
// RedisConfig.Partitionable.
func (s *RedisServer) BlockFrom(hosts ...string) {
	if !s.config.Partitionable {
		s.fail(fmt.Errorf("redis-server at %s is not partitionable", s.Addr()))
	}
	for _, link := range s.links {
		link.blockFrom(hosts)
	}
}

// Unblock ends a BlockFrom and delivers the delayed data.
func (s *RedisServer) Unblock() {
	for _, link := range s.links {
		link.Unblock()
	}
}
