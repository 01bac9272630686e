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

// A ClusterConfig configures a Redis Cluster.
type ClusterConfig struct {
	Masters     int           // default 3
	Replicas    int           // per master; default 1; -1 for none
	NodeTimeout time.Duration // cluster-node-timeout; default 1s
	Redis       RedisConfig   // applies to every node
}

// RedisCluster is a local Redis Cluster. The first ClusterConfig.Masters nodes start as masters and
// share the slots evenly.
type RedisCluster struct {
	Nodes []*RedisServer

	masters int
	fail    func(error)

	// MIGRATE blocks its server, so two migrations in opposite directions would deadlock.
	migrating sync.Mutex
}

const slots = 16384

// Cluster starts a cluster that runs until the test ends.
func Cluster(t testing.TB, config ClusterConfig) *RedisCluster {
	t.Helper()
	c, err := StartCluster(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	c.fail = bindToTest(t, c.Nodes...)
	return c
}

// StartCluster starts a cluster that runs until Close or process exit. ctx applies only to startup.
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
	c := &RedisCluster{masters: config.Masters, fail: exit}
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
		"--cluster-replica-validity-factor", "0", // allow failover even after a stall of ten node timeouts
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
			// Distinct epochs speed up convergence. They can be set only before the nodes meet.
			if _, err := s.Do("CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1)); err != nil {
				return err
			}
		}
	}
	if err := c.meet(); err != nil {
		return err
	}
	for i, s := range c.Nodes[c.masters:] {
		err := c.awaitMeet(ctx, func() error { // fails until the node has discovered its master
			_, err := s.Do("CLUSTER", "REPLICATE", c.Nodes[i%c.masters].clusterID())
			return err
		})
		if err != nil {
			return err
		}
	}
	return c.awaitMeet(ctx, c.checkHealth)
}

// AddMaster starts a master without slots, and waits until all nodes know it.
func (c *RedisCluster) AddMaster(t testing.TB) *RedisServer {
	t.Helper()
	s := Redis(t, c.Nodes[0].config)
	c.Nodes = append(c.Nodes, s)
	c.masters++
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	if err := errors.Join(c.meet(), c.awaitMeet(ctx, c.checkHealth)); err != nil {
		t.Fatal(err)
	}
	return s
}

// meet introduces every node to the first one. Gossip does the rest.
func (c *RedisCluster) meet() error {
	first := c.Nodes[0]
	for _, s := range c.Nodes[1:] {
		if _, err := s.Do("CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(first.port), strconv.Itoa(first.bus)); err != nil {
			return err
		}
	}
	return nil
}

// awaitMeet waits until ready succeeds. It repeats CLUSTER MEET because nodes never retry a
// handshake that times out, which happens on a busy machine.
func (c *RedisCluster) awaitMeet(ctx context.Context, ready func() error) error {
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

// Addrs returns the addresses of all nodes.
func (c *RedisCluster) Addrs() []string {
	var addrs []string
	for _, s := range c.Nodes {
		addrs = append(addrs, s.Addr())
	}
	return addrs
}

// Settled waits until all running nodes report a healthy cluster and all replicas have caught up.
func (c *RedisCluster) Settled() {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := until(ctx, c.checkHealth)
	if err == nil {
		err = awaitReplication(ctx, c.Nodes)
	}
	if err != nil {
		c.fail(err)
	}
}

// Demoted waits until every master that a failover has replaced has become a replica. All nodes must
// be running.
func (c *RedisCluster) Demoted() {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := until(ctx, func() error {
		masters := 0
		for _, s := range c.Nodes {
			info, err := s.info("replication")
			if err != nil {
				return err
			}
			if info["role"] == "master" {
				masters++
			}
		}
		if masters != c.masters {
			return fmt.Errorf("%d nodes are masters, want %d", masters, c.masters)
		}
		return nil
	})
	if err != nil {
		c.fail(err)
	}
}

// checkHealth returns an error if a running node is unhealthy.
func (c *RedisCluster) checkHealth() error {
	for _, s := range c.Nodes {
		if !s.isRunning() {
			continue
		}
		text, err := s.Do("CLUSTER", "INFO")
		if err != nil {
			return err
		}
		for _, want := range []string{"cluster_state:ok", "cluster_slots_ok:16384", fmt.Sprintf("cluster_known_nodes:%d", len(c.Nodes))} {
			if !strings.Contains(text.(string), want+"\r\n") {
				return fmt.Errorf("the node at %s does not report %s", s.Addr(), want)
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

func (s *RedisServer) isRunning() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	select {
	case <-s.process.exited:
		return false
	default:
		return true
	}
}

// Slot returns the hash slot of key.
func (c *RedisCluster) Slot(key string) int {
	for _, s := range c.Nodes {
		if n, err := s.Do("CLUSTER", "KEYSLOT", key); err == nil {
			return int(n.(int64))
		}
	}
	c.fail(errors.New("no node responds"))
	return 0
}

// Master returns the node that serves key.
func (c *RedisCluster) Master(key string) *RedisServer {
	s, err := c.Find(key)
	if err != nil {
		c.fail(err)
	}
	return s
}

// Find is like Master but returns an error if no node serves key.
func (c *RedisCluster) Find(key string) (*RedisServer, error) {
	s := c.master(c.Slot(key))
	if s == nil {
		return nil, fmt.Errorf("no node has the key %s", key)
	}
	return s, nil
}

// Moved waits until a running node serves key.
func (c *RedisCluster) Moved(key string) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	err := until(ctx, func() error {
		if !c.Has(key) {
			return errors.New("no replica has taken over")
		}
		return nil
	})
	if err != nil {
		c.fail(err)
	}
}

// Has reports whether a running node serves key.
func (c *RedisCluster) Has(key string) bool { return c.master(c.Slot(key)) != nil }

func (c *RedisCluster) master(slot int) *RedisServer {
	for _, s := range c.Nodes {
		if s.isRunning() && s.has(slot) {
			return s
		}
	}
	return nil
}

// has reports whether the node considers itself the master of slot.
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

// Migrate moves the slot of key to another master, as redis-cli does. The first keys move one at a
// time. It calls between before the first key moves and after the second.
func (c *RedisCluster) Migrate(key string, between func()) {
	c.migrating.Lock()
	defer c.migrating.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if err := c.migrate(ctx, key, between); err != nil {
		c.fail(err)
	}
}

// singleMoves is the number of keys of a slot that move one at a time. It covers those of a few locks.
const singleMoves = 20

func (c *RedisCluster) migrate(ctx context.Context, key string, between func()) error {
	from, slot := c.Master(key), strconv.Itoa(c.Slot(key))
	var to *RedisServer
	for _, s := range c.Nodes {
		if s != from && s.isRunning() && s.Info("replication")["role"] == "master" {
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
		batch := "1"
		if moved >= singleMoves {
			batch = "1000"
		}
		reply, err := from.Do("CLUSTER", "GETKEYSINSLOT", slot, batch)
		if err != nil {
			return err
		}
		keys, _ := reply.([]any)
		if len(keys) == 0 {
			break
		}
		command := []string{"MIGRATE", "127.0.0.1", strconv.Itoa(to.port), "", "0", "20000", "REPLACE", "KEYS"}
		for _, key := range keys {
			command = append(command, key.(string))
		}
		if _, err := from.Do(command...); err != nil {
			return err
		}
		if moved == 1 {
			between()
		}
	}
	// Update the destination first, so that the slot always has an owner.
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
