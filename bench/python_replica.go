//go:build unix

package main

import (
	"net"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const noReplica = "no replica"

// pythonWithReplica measures what waiting for a replica costs. Each contender has its own master.
func pythonWithReplica(l ownLoad) scenario {
	return scenario{columns: withCost(rate), base: noReplica, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, setup := range []struct {
			name   string
			master server
		}{
			{noReplica, s},
			{"a replica on the same host", s.anotherWithReplica(0)},
			{"a replica with a network delay", s.anotherWithReplica(time.Millisecond)},
		} {
			round, err := l.start(setup.master, pythonClient{library: ours, runtime: p})
			if err != nil {
				return nil, err
			}
			all = append(all, contender{setup.name, round})
		}
		return all, nil
	}}
}

// anotherWithReplica starts a master, and a replica that is a round trip away from it.
func (s server) anotherWithReplica(roundTrip time.Duration) server {
	t, end := servertest.Alone()
	s.atEnd(end)
	master := startMaster(t, roundTrip)
	return server{master, master.Addr(), s.cleanups}
}

// startMaster returns a master whose replica is a round trip away from it.
func startMaster(t testing.TB, roundTrip time.Duration) *servertest.RedisServer {
	master := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--repl-diskless-sync-delay", "0"}})
	addr := master.Addr()
	if roundTrip > 0 {
		addr = servertest.NewLink(t, addr, roundTrip/2).Addr()
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	replica := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--replicaof", host, port}})
	servertest.Eventually(t, servertest.Patience, "the replica to follow", func() bool {
		return replica.Info("replication")["master_link_status"] == "up"
	})
	return master
}
