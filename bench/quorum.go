//go:build unix

package main

import (
	"context"
	"io"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
)

const (
	healthy  = "five healthy servers"
	impaired = "one down, one hung"
)

// quorumOfFive measures a quorum of five servers, healthy and with two failed members.
func quorumOfFive() scenario {
	return scenario{columns: []metric{perTurn, waitP50, waitP99, waitMax, failed}, base: healthy, open: func(s server) (all []contender, err error) {
		var healthyAddrs, impairedAddrs []string
		for i := range 5 {
			one, err := s.another(servertest.RedisConfig{Remembers: true}) // Without persistence it cannot vote for a minute.
			if err != nil {
				return nil, err
			}
			healthyAddrs = append(healthyAddrs, one.addr)
			if i >= 3 {
				proxy, err := one.relay()
				if err != nil {
					return nil, err
				}
				proxy.Refuse(i == 3)
				proxy.Blackhole(i == 4)
				one.addr = proxy.Addr()
			}
			impairedAddrs = append(impairedAddrs, one.addr)
		}
		for _, servers := range []struct {
			name  string
			addrs []string
		}{{healthy, healthyAddrs}, {impaired, impairedAddrs}} {
			lib := library{name: servers.name, open: func(string) (locker, error) { return openQuorum(servers.addrs) }}
			one, err := lib.connect(s, 1)
			if err != nil {
				return nil, err
			}
			all = append(all, contender{lib.name, load{lockers: one, workers: 1, name: servers.name}.round})
		}
		return all, nil
	}}
}

// silent discards go-redis's log messages about the expected connection failures.
type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

func openQuorum(addrs []string) (locker, error) {
	var members []quorum.Member
	var clients []io.Closer
	redis.SetLogger(silent{})
	for _, addr := range addrs {
		client := newClient(addr)
		store, err := redisstore.New(client, redisstore.Options{})
		if err != nil {
			return nil, err
		}
		clients, members = append(clients, client), append(members, quorum.Member{Name: addr, Store: store})
	}
	store, err := quorum.New(members, quorum.Options{})
	if err != nil {
		return nil, err
	}
	return onStore(store, redlatch.Options{}, clients...)
}
