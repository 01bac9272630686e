//go:build unix

package main

import (
	"context"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// These prefixes mark the address of a sentinel and of a Cluster node.
const (
	sentinelPrefix = "sentinel/"
	clusterPrefix  = "cluster/"
)

// newClient returns a go-redis client with a hook, like that of a service with tracing.
func newClient(addr string) redis.UniversalClient {
	var client redis.UniversalClient
	if sentinel, ok := strings.CutPrefix(addr, sentinelPrefix); ok {
		client = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: []string{sentinel}})
	} else if node, ok := strings.CutPrefix(addr, clusterPrefix); ok {
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{node}})
	} else {
		client = redis.NewClient(&redis.Options{Addr: addr})
	}
	client.AddHook(emptyHook{})
	return client
}

// emptyHook intercepts every command and passes it on.
type emptyHook struct{}

func (emptyHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (emptyHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return next(ctx, cmd) }
}

func (emptyHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return next(ctx, cmds) }
}

// onTopology measures uncontended locks of the go-redis libraries on the servers that start starts.
func onTopology(start func(server) (addr string, err error), goroutines int) scenario {
	return scenario{columns: []metric{rate, waitP50, waitP99, fairness, failed}, base: raw, open: func(s server) (_ []contender, err error) {
		if s.addr, err = start(s); err != nil {
			return nil, err
		}
		return s.contenders(librariesNamed(ours, raw, redisLock, redSync), 1, load{workers: goroutines}, load.round)
	}}
}

func startSentinel(s server) (string, error) {
	config := servertest.ReplicatedConfig{Replicas: 1, Sentinels: 1, DownAfter: servertest.Patience}
	servers, err := servertest.StartReplicated(context.Background(), config)
	if err != nil {
		return "", err
	}
	s.atEnd(servers.Close)
	return sentinelPrefix + servers.SentinelAddrs()[0], nil
}

func startCluster(s server) (string, error) {
	cluster, err := servertest.StartCluster(context.Background(), servertest.ClusterConfig{Replicas: -1, NodeTimeout: servertest.Patience})
	if err != nil {
		return "", err
	}
	s.atEnd(cluster.Close)
	return clusterPrefix + cluster.Addrs()[0], nil
}
