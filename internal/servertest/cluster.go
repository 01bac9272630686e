//go:build unix

package servertest

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// A ClusterConfig says how a Redis Cluster differs from one of three masters with a replica each.
type ClusterConfig struct {
	Masters     int           // 0: 3
	Replicas    int           // of each master; 0: 1; -1: none
	NodeTimeout time.Duration // how long a node is silent until it is taken for failed; 0: 1 s
	Redis       RedisConfig   // of each node
}

// RedisCluster is a Redis Cluster on this host: nodes 0 to Masters-1 begin as masters, each with its share of the slots.
type RedisCluster struct {
	Nodes []*RedisServer

	masters int
	fail    func(error)

	// MIGRATE blocks its server, so two migrations in opposite directions would deadlock.
	migrating sync.Mutex
}

const slots = 16384

// Cluster starts a cluster that lives until the test ends.
func Cluster(t testing.TB, config ClusterConfig) *RedisCluster {
	t.Helper()
	c, err := StartCluster(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	c.fail = belongTo(t, c.Nodes...)
	return c
}

// StartCluster starts a cluster that lives until Close, or until this process is gone. The context bounds the start only.
func StartCluster(ctx context.Context, config ClusterConfig) (*RedisCluster, error) {
	if config.Masters == 0 {
		config.Masters = 3
	}
	if config.Replicas == 0 {
		config.Replicas = 1
	}
	if config.NodeTimeout == 0 {
		config.NodeTimeout = time.Second
	}
	c := &RedisCluster{masters: config.Masters, fail: func(err error) { panic(err) }}
	if err := c.start(ctx, config); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *RedisCluster) start(ctx context.Context, config ClusterConfig) error {
	node := config.Redis
	node.cluster = true
	node.Args = append([]string{
		"--cluster-node-timeout", strconv.FormatInt(config.NodeTimeout.Milliseconds(), 10),
		"--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1",
		"--cluster-replica-validity-factor", "0", // else a replica whose voters stood still for ten node timeouts never takes over
	}, node.Args...)
	for range config.Masters * (1 + max(config.Replicas, 0)) {
		s, err := StartRedis(ctx, node)
		if err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, s)
	}
	for i, s := range c.Nodes {
		if i < c.masters {
			from, to := i*slots/c.masters, (i+1)*slots/c.masters-1
			if _, err := s.Do("CLUSTER", "ADDSLOTSRANGE", strconv.Itoa(from), strconv.Itoa(to)); err != nil {
				return err
			}
			// Else all of them have the epoch 0, and it takes a while until they agree on others. A node that knows another one refuses it.
			if _, err := s.Do("CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1)); err != nil {
				return err
			}
		}
	}
	if err := c.meet(); err != nil {
		return err
	}
	for i, s := range c.Nodes[c.masters:] {
		err := c.met(ctx, func() error { // it must have heard of its master
			_, err := s.Do("CLUSTER", "REPLICATE", c.Nodes[i%c.masters].clusterID())
			return err
		})
		if err != nil {
			return err
		}
	}
	return c.met(ctx, c.well)
}

// meet makes the nodes known to the first one, and so to each other.
func (c *RedisCluster) meet() error {
	first := c.Nodes[0]
	for _, s := range c.Nodes[1:] {
		if _, err := s.Do("CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(first.port), strconv.Itoa(first.bus)); err != nil {
			return err
		}
	}
	return nil
}

// met waits until nodes that have met are ready. A node gives another one up that does not answer its first word within the node
// timeout, which happens on a busy machine, and never tries again: so they meet once more.
func (c *RedisCluster) met(ctx context.Context, ready func() error) error {
	for {
		some, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := until(some, ready)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := c.meet(); err != nil {
			return err
		}
	}
}

func (s *RedisServer) clusterID() string {
	id, _ := s.Do("CLUSTER", "MYID")
	text, _ := id.(string)
	return text
}

// Close kills all nodes.
func (c *RedisCluster) Close() {
	for _, s := range c.Nodes {
		s.Close()
	}
}

// Addrs are the addresses that a client is told.
func (c *RedisCluster) Addrs() []string {
	var addrs []string
	for _, s := range c.Nodes {
		addrs = append(addrs, s.Addr())
	}
	return addrs
}

// Settled returns when all nodes that run agree that all is well, and every replica has what its master has.
func (c *RedisCluster) Settled() {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := until(ctx, c.well)
	if err == nil {
		err = copied(ctx, c.Nodes)
	}
	if err != nil {
		c.fail(err)
	}
}

// well reports what a node still lacks.
func (c *RedisCluster) well() error {
	for _, s := range c.Nodes {
		if !s.runs() {
			continue
		}
		text, err := s.Do("CLUSTER", "INFO")
		if err != nil {
			return err
		}
		for _, want := range []string{"cluster_state:ok", "cluster_slots_ok:16384", fmt.Sprintf("cluster_known_nodes:%d", len(c.Nodes))} {
			if !strings.Contains(text.(string), want+"\r\n") {
				return fmt.Errorf("the node at %s does not say %s", s.Addr(), want)
			}
		}
		info, err := s.info("replication")
		if err != nil {
			return err
		}
		if info["role"] == "slave" && info["master_link_status"] != "up" {
			return fmt.Errorf("the replica at %s has no link to its master", s.Addr())
		}
	}
	return nil
}

func (s *RedisServer) runs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	select {
	case <-s.process.exited:
		return false
	default:
		return true
	}
}

// Slot is that of a key.
func (c *RedisCluster) Slot(key string) int {
	for _, s := range c.Nodes {
		if n, err := s.Do("CLUSTER", "KEYSLOT", key); err == nil {
			return int(n.(int64))
		}
	}
	c.fail(errors.New("no node answers"))
	return 0
}

// Master is the node that has the key now.
func (c *RedisCluster) Master(key string) *RedisServer {
	s, err := c.Find(key)
	if err != nil {
		c.fail(err)
	}
	return s
}

// Find is Master for a time in which there may be none.
func (c *RedisCluster) Find(key string) (*RedisServer, error) {
	s := c.master(c.Slot(key))
	if s == nil {
		return nil, fmt.Errorf("no node has the key %s", key)
	}
	return s, nil
}

// Moved returns when a node that runs has the key.
func (c *RedisCluster) Moved(key string) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := until(ctx, func() error {
		if !c.Has(key) {
			return errors.New("nobody has taken over")
		}
		return nil
	})
	if err != nil {
		c.fail(err)
	}
}

// Has reports whether a node that runs has the key.
func (c *RedisCluster) Has(key string) bool { return c.master(c.Slot(key)) != nil }

func (c *RedisCluster) master(slot int) *RedisServer {
	for _, s := range c.Nodes {
		if s.runs() && s.has(slot) {
			return s
		}
	}
	return nil
}

// has reports whether the node serves the slot, as it knows itself.
func (s *RedisServer) has(slot int) bool {
	text, err := s.Do("CLUSTER", "NODES")
	if err != nil {
		return false
	}
	for line := range strings.Lines(text.(string)) {
		fields := strings.Fields(line)
		if len(fields) < 8 || !strings.Contains(fields[2], "myself") || !strings.Contains(fields[2], "master") {
			continue
		}
		for _, r := range fields[8:] {
			from, to, ok := strings.Cut(r, "-")
			if !ok {
				to = from
			}
			first, err := strconv.Atoi(from)
			last, err2 := strconv.Atoi(to)
			if err == nil && err2 == nil && first <= slot && slot <= last {
				return true
			}
		}
	}
	return false
}

// Migrate moves the slot of the key to another master, as redis-cli does it: slot by slot and key by key, while clients go on. In
// between is called when the slot is open and no key is moved yet, and once more when half of them are.
func (c *RedisCluster) Migrate(key string, between func()) {
	c.migrating.Lock()
	defer c.migrating.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if err := c.migrate(ctx, key, between); err != nil {
		c.fail(err)
	}
}

func (c *RedisCluster) migrate(ctx context.Context, key string, between func()) error {
	from, slot := c.Master(key), strconv.Itoa(c.Slot(key))
	var to *RedisServer
	for _, s := range c.Nodes {
		if s != from && s.runs() && s.Info("replication")["role"] == "master" {
			to = s
		}
	}
	if to == nil {
		return errors.New("there is no other master")
	}
	if _, err := to.Do("CLUSTER", "SETSLOT", slot, "IMPORTING", from.clusterID()); err != nil {
		return err
	}
	if _, err := from.Do("CLUSTER", "SETSLOT", slot, "MIGRATING", to.clusterID()); err != nil {
		return err
	}
	between()
	for moved := 0; ; moved++ {
		reply, err := from.Do("CLUSTER", "GETKEYSINSLOT", slot, "1")
		if err != nil {
			return err
		}
		keys, _ := reply.([]any)
		if len(keys) == 0 {
			break
		}
		if _, err := from.Do("MIGRATE", "127.0.0.1", strconv.Itoa(to.port), "", "0", "20000", "REPLACE", "KEYS", keys[0].(string)); err != nil {
			return err
		}
		if moved == 1 {
			between()
		}
	}
	// First whoever gets it: else there is a moment when nobody has it.
	for _, s := range []*RedisServer{to, from} {
		if _, err := s.Do("CLUSTER", "SETSLOT", slot, "NODE", to.clusterID()); err != nil {
			return err
		}
	}
	return until(ctx, func() error {
		if !to.has(c.Slot(key)) {
			return errors.New("the slot has not arrived")
		}
		return nil
	})
}
