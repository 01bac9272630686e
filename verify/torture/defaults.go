//go:build unix

package torture

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	_ "github.com/redlatch/redlatch/redisstore/redisurl" // registers the URL schemes
	"github.com/redlatch/redlatch/stores"
	"github.com/redlatch/redlatch/verify/client"
)

// This file has the topologies of Config.Defaults. Each master has one replica, because a planned
// failover can promote a second one that is behind. Every fault is long, so that the clients have
// noticed a returning replica before the next.

const (
	failureTimeout = 3 * time.Second  // after which Sentinel or the Cluster replaces a master
	partitionTime  = 30 * time.Second // below repl-timeout, after which a master drops its replica
	demotionTime   = 15 * time.Second // in which Sentinel itself demotes an old master
	shortPartition = 12 * time.Second // long enough for a failover
	rejoinTime     = 3 * time.Second  // in which a rolling upgrade restarts an old master
)

var withDefaults = map[string]func(context.Context, *run) (topology, error){
	"sentinel": startDefaultSentinels,
	"cluster":  startDefaultCluster,
}

// openURL opens Place.URL as an application does.
func openURL(p Place) (driver.Store, func() error, error) {
	client.Silence()
	url := p.URL
	if p.Broken == Unconfirmed {
		url += "?replicas=0"
	}
	store, err := stores.Open(context.Background(), url, stores.Options{})
	if err != nil {
		return nil, nil, err
	}
	return store.Store, store.Close, nil
}

// separateConverted adapts a worker of a run with Python workers to the default prefix. A converted
// lock has no prefix, and so shares no fences with the other locks. It gets half of the names.
func (w *WorkerConfig) separateConverted() {
	half := len(w.Names) / 2
	if w.Python.API == convertedAPI {
		w.Names = w.Names[:half]
		return
	}
	w.Names, w.Place.Converted, w.Python.Prefix = w.Names[half:], false, ""
}

func hostsOf(servers []*servertest.RedisServer) (hosts []string) {
	for _, s := range servers {
		hosts = append(hosts, s.Host())
	}
	return hosts
}

// partition silently separates the minority from the other servers. Workers still reach them all.
func partition(all []*servertest.RedisServer, minority ...*servertest.RedisServer) (end func()) {
	majority := slices.DeleteFunc(slices.Clone(all), func(s *servertest.RedisServer) bool { return slices.Contains(minority, s) })
	for _, s := range minority {
		s.BlockFrom(hostsOf(majority)...)
	}
	for _, s := range majority {
		s.BlockFrom(hostsOf(minority)...)
	}
	return func() {
		for _, s := range all {
			s.Unblock()
		}
	}
}

// defaultSentinels is a master with one replica and three sentinels.
type defaultSentinels struct{ sentinels }

func startDefaultSentinels(ctx context.Context, r *run) (topology, error) {
	servers, err := servertest.StartReplicated(ctx, servertest.ReplicatedConfig{
		Replicas: 1, DownAfter: failureTimeout, Redis: servertest.RedisConfig{Partitionable: true},
	})
	if err != nil {
		return nil, err
	}
	return &defaultSentinels{sentinels{r, servers}}, nil
}

// place gives the workers of one side addresses of the majority that a partition does not affect.
func (s *defaultSentinels) place(side int) Place {
	addrs := s.servers.SentinelAddrs()
	if side%sides == 1 {
		addrs = []string{s.servers.Sentinels[0].DirectAddr(), s.servers.Sentinels[1].DirectAddr()}
	}
	at := strings.Join(addrs, ",")
	return Place{Topology: "sentinel", At: at, URL: "redis+sentinel://" + at + "/" + servertest.Service}
}

func (s *defaultSentinels) nemeses() []Nemesis {
	return []Nemesis{
		{
			Name: "planned failover", About: "a replica is promoted, and Sentinel later demotes the old master",
			long: true, lasts: about(demotionTime),
			begin: lasting(func() error { s.servers.FailOver(); return nil }, s.mend),
		},
		{
			Name: "short failover", About: "a replica is promoted, and the old master soon becomes its replica",
			long: true, lasts: about(rejoinTime),
			begin: lasting(func() error { s.servers.FailOver(); return nil }, s.mend),
		},
		{Name: "crash", About: "the master is killed, replaced, and restarted empty", long: true, begin: func(*rand.Rand) (func() error, error) {
			dead := s.servers.Master()
			dead.Kill()
			s.servers.Moved(dead)
			return func() error { dead.Restart(); return s.mend() }, nil
		}},
		{
			Name: "partition", About: "the master, one sentinel and half of the workers are cut off from the other servers",
			long: true, lasts: about(partitionTime), begin: s.isolateMaster,
		},
		{
			Name: "short partition", About: "the same partition, which ends soon after the failover",
			long: true, lasts: about(shortPartition), begin: s.isolateMaster,
		},
	}
}

func (s *defaultSentinels) isolateMaster(*rand.Rand) (heal func() error, err error) {
	master, majority, isolated := s.servers.Master(), s.servers.Sentinels[:2], s.servers.Sentinels[2]
	end := partition(slices.Concat(s.servers.Nodes, s.servers.Sentinels), master, isolated)
	for _, sentinel := range majority {
		sentinel.BlockFrom(master.Host(), isolated.Host(), servertest.ClientHost)
	}
	return func() error {
		end()
		return s.mend()
	}, nil
}

// defaultCluster is a Redis Cluster of three masters with one replica each.
type defaultCluster struct{ cluster }

func startDefaultCluster(ctx context.Context, r *run) (topology, error) {
	servers, err := servertest.StartCluster(ctx, servertest.ClusterConfig{
		NodeTimeout: failureTimeout, Redis: servertest.RedisConfig{Partitionable: true},
	})
	if err != nil {
		return nil, err
	}
	return &defaultCluster{cluster{r, servers}}, nil
}

func (c *defaultCluster) place(side int) Place {
	p := c.cluster.place(side)
	p.URL = "redis+cluster://" + p.At
	return p
}

func (c *defaultCluster) nemeses() []Nemesis {
	someKey := func(random *rand.Rand) string { return keyOf(c.run.names[random.IntN(len(c.run.names))]) }
	settle := func() error { c.servers.Demoted(); c.servers.Settled(); return nil }
	return []Nemesis{
		{Name: "planned failover", About: "a replica takes over (CLUSTER FAILOVER)", long: true, begin: func(random *rand.Rand) (func() error, error) {
			return settle, c.failOver(c.servers.Master(someKey(random)))
		}},
		{Name: "crash", About: "a master is killed, replaced, and restarted empty", long: true, begin: func(random *rand.Rand) (func() error, error) {
			key := someKey(random)
			dead := c.servers.Master(key)
			dead.Kill()
			c.servers.Moved(key)
			return func() error { dead.Restart(); return settle() }, nil
		}},
		{
			Name: "partition", About: "a master is cut off from the other nodes, but not from the workers",
			long: true, lasts: about(partitionTime),
			begin: func(random *rand.Rand) (func() error, error) {
				end := partition(c.servers.Nodes, c.servers.Master(someKey(random)))
				return func() error { end(); return settle() }, nil
			},
		},
	}
}

// failOver replaces a master with its replica.
func (c *defaultCluster) failOver(master *servertest.RedisServer) error {
	_, port, _ := net.SplitHostPort(master.Addr())
	i := slices.IndexFunc(c.servers.Nodes, func(s *servertest.RedisServer) bool { return s.Info("replication")["master_port"] == port })
	if i < 0 {
		return errors.New("the master has no replica")
	}
	_, err := c.servers.Nodes[i].Do("CLUSTER", "FAILOVER")
	return err
}
