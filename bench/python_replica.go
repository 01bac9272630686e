//go:build unix

package main

import (
	"fmt"
	"net"
	"time"

	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const noReplica = "no replica"

// pythonWithReplica measures what waiting for a replica costs. Each contender has its own master.
func pythonWithReplica(l ownLoad) scenario {
	setups := []struct {
		name  string
		start func(server) (server, error)
	}{
		{noReplica, func(s server) (server, error) { return s, nil }},
		{"a replica on the same host", func(s server) (server, error) { return s.anotherWithReplica(0) }},
		{"a replica with a network delay", func(s server) (server, error) { return s.anotherWithReplica(time.Millisecond) }},
	}
	return scenario{columns: withCost(rate), base: noReplica, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, setup := range setups {
			master, err := setup.start(s)
			if err != nil {
				return nil, err
			}
			round, err := l.start(master, pythonClient{library: ours, runtime: p})
			if err != nil {
				return nil, err
			}
			all = append(all, contender{setup.name, round})
		}
		return all, nil
	}}
}

// anotherWithReplica starts a master, and a replica that is a round trip away from it.
func (s server) anotherWithReplica(roundTrip time.Duration) (server, error) {
	master, err := s.another(servertest.RedisConfig{Args: []string{"--repl-diskless-sync-delay", "0"}})
	if err != nil {
		return server{}, err
	}
	addr := master.addr
	if roundTrip > 0 {
		proxy, err := master.relay()
		if err != nil {
			return server{}, err
		}
		proxy.Delay(relay.Both, roundTrip/2)
		addr = proxy.Addr()
	}
	host, port, _ := net.SplitHostPort(addr) // a listener's address is valid
	replica, err := s.another(servertest.RedisConfig{Args: []string{"--replicaof", host, port}})
	if err != nil {
		return server{}, err
	}
	for end := time.Now().Add(servertest.Patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if replica.Info("replication")["master_link_status"] == "up" {
			return master, nil
		}
	}
	return server{}, fmt.Errorf("the replica did not follow its master within %v", servertest.Patience)
}
