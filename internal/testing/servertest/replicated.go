//go:build unix

package servertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A ReplicatedConfig configures a master, its replicas and their sentinels.
type ReplicatedConfig struct {
	Replicas  int           // default 2
	Sentinels int           // default 3
	DownAfter time.Duration // down-after-milliseconds; default 500ms
	Redis     RedisConfig   // applies to the master and the replicas; Partitionable also to the sentinels
}

// Replicated is a master with replicas and sentinels. After startup, all nodes are online and known
// to every sentinel.
type Replicated struct {
	Nodes     []*RedisServer // the first is the initial master
	Sentinels []*RedisServer

	fail func(error)
}

// Service is the master name in the sentinels' configuration.
const Service = "locks"

// Replicas connect as a separate user so that Cut can disable them. Without a password they would
// not authenticate as that user.
const replicaUser, replicaPassword = "replica", "link"

// Sentinel starts servers that run until the test ends.
func Sentinel(t testing.TB, config ReplicatedConfig) *Replicated {
	t.Helper()
	r, err := StartReplicated(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	r.fail = bindToTest(t, r.all()...)
	return r
}

// StartReplicated starts servers that run until Close or process exit. ctx applies only to startup.
func StartReplicated(ctx context.Context, config ReplicatedConfig) (*Replicated, error) {
	if config.Replicas == 0 {
		config.Replicas = 2
	}
	if config.Sentinels == 0 {
		config.Sentinels = 3
	}
	if config.DownAfter == 0 {
		config.DownAfter = 500 * time.Millisecond
	}
	r := &Replicated{fail: exit}
	err := r.start(ctx, config)
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (r *Replicated) start(ctx context.Context, config ReplicatedConfig) error {
	node := config.Redis
	node.Args = append([]string{
		"--masteruser", replicaUser, "--masterauth", replicaPassword,
		"--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1",
	}, node.Args...)
	for i := range 1 + config.Replicas {
		one := node
		if i > 0 {
			host, port, _ := net.SplitHostPort(r.Nodes[0].Addr())
			one.Lines = append([]string{"replicaof " + host + " " + port}, one.Lines...)
		}
		one.Lines = append([]string{"user " + replicaUser + " on >" + replicaPassword + " +@all ~* &*"}, one.Lines...)
		s, err := StartRedis(ctx, one)
		if err != nil {
			return err
		}
		r.Nodes = append(r.Nodes, s)
	}
	host, port, _ := net.SplitHostPort(r.Nodes[0].Addr())
	for range config.Sentinels {
		s, err := StartRedis(ctx, RedisConfig{sentinel: true, Partitionable: config.Redis.Partitionable, Lines: []string{
			"sentinel announce-ip " + ClientHost,
			fmt.Sprintf("sentinel monitor %s %s %s %d", Service, host, port, config.Sentinels/2+1),
			fmt.Sprintf("sentinel down-after-milliseconds %s %d", Service, config.DownAfter.Milliseconds()),
			fmt.Sprintf("sentinel failover-timeout %s %d", Service, 3000),
			fmt.Sprintf("sentinel parallel-syncs %s %d", Service, 10),
		}})
		if err != nil {
			return err
		}
		r.Sentinels = append(r.Sentinels, s)
	}
	return r.settled(ctx)
}

func (r *Replicated) all() []*RedisServer {
	return append(append([]*RedisServer(nil), r.Nodes...), r.Sentinels...)
}

// Close kills all servers.
func (r *Replicated) Close() {
	for _, s := range r.all() {
		s.Close()
	}
}

// SentinelAddrs returns the addresses of the sentinels.
func (r *Replicated) SentinelAddrs() []string {
	var addrs []string
	for _, s := range r.Sentinels {
		addrs = append(addrs, s.Addr())
	}
	return addrs
}

// Master returns the master according to the first sentinel.
func (r *Replicated) Master() *RedisServer {
	s, err := r.master()
	if err != nil {
		r.fail(err)
	}
	return s
}

func (r *Replicated) master() (*RedisServer, error) { return r.masterAt(r.Sentinels[0]) }

func (r *Replicated) masterAt(sentinel *RedisServer) (*RedisServer, error) {
	reply, err := sentinel.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", Service)
	if err != nil {
		return nil, err
	}
	pair, _ := reply.([]any)
	if len(pair) != 2 {
		return nil, fmt.Errorf("unexpected sentinel reply %v", reply)
	}
	port, _ := pair[1].(string)
	for _, s := range r.Nodes {
		if strconv.Itoa(s.port) == port {
			return s, nil
		}
	}
	return nil, fmt.Errorf("the sentinel reports an unknown master: %v", reply)
}

// electTimeout allows for several elections. Sentinels retry a failed one after six seconds.
const electTimeout = 90 * time.Second

// Cut stops replication from master until Mend, without affecting clients. Pausing a replica would
// not lose writes, because its socket buffers them.
func (r *Replicated) Cut(master *RedisServer) {
	r.Tell(master, "ACL", "SETUSER", replicaUser, "off")
	r.Tell(master, "CLIENT", "KILL", "TYPE", "replica")
	// Also close connections that have authenticated but are not yet replicating.
	r.Tell(master, "CLIENT", "KILL", "USER", replicaUser)
}

// Mend undoes all Cuts, gives each node the role that the first sentinel reports, and waits for the
// replicas to catch up. The sentinels would take about ten seconds to reconfigure them.
func (r *Replicated) Mend() {
	ctx, cancel := context.WithTimeout(context.Background(), electTimeout)
	defer cancel()
	err := r.mend(ctx)
	if err == nil {
		err = awaitReplication(ctx, r.Nodes)
	}
	if err != nil {
		r.fail(err)
	}
}

func (r *Replicated) mend(ctx context.Context) error {
	return until(ctx, func() error { // another failover may happen meanwhile
		master, err := r.master()
		if err != nil {
			return err
		}
		for _, s := range r.Nodes {
			if _, err := s.Do("ACL", "SETUSER", replicaUser, "on"); err != nil {
				return err
			}
			info, err := s.info("replication")
			if err != nil {
				return err
			}
			switch {
			case s == master && info["role"] != "master": // an earlier pass has undone its promotion
				_, err = s.Do("REPLICAOF", "NO", "ONE")
			case s != master && info["master_port"] != strconv.Itoa(master.port):
				_, err = s.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(master.port))
			}
			if err != nil {
				return err
			}
		}
		return r.isSettled()
	})
}

// Copied waits until all running replicas have caught up with the master.
func (r *Replicated) Copied() {
	ctx, cancel := context.WithTimeout(context.Background(), electTimeout)
	defer cancel()
	if err := awaitReplication(ctx, r.Nodes); err != nil {
		r.fail(err)
	}
}

// awaitReplication compares replication offsets. WAIT would cover only the writes of its own
// connection.
func awaitReplication(ctx context.Context, nodes []*RedisServer) error {
	written := make(map[string]int) // by the master's port
	for _, s := range nodes {
		err := until(ctx, func() error {
			info, err := s.replication()
			if info["role"] == "master" {
				written[strconv.Itoa(s.port)], err = strconv.Atoi(info["master_repl_offset"])
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, s := range nodes {
		err := until(ctx, func() error {
			info, err := s.replication()
			if err != nil || info["role"] != "slave" {
				return err
			}
			if has, err := strconv.Atoi(info["slave_repl_offset"]); err != nil || info["master_link_status"] != "up" || has < written[info["master_port"]] {
				return fmt.Errorf("the replica at %s is behind its master", s.Addr())
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// replication returns INFO replication, or nil if the server is not running.
func (s *RedisServer) replication() (map[string]string, error) {
	if !s.isRunning() {
		return nil, nil
	}
	return s.info("replication")
}

// FailOver forces a failover and returns the old master, which keeps running. It waits until the
// first sentinel reports a new, writable master.
func (r *Replicated) FailOver() (old *RedisServer) {
	old = r.Master()
	ctx, cancel := context.WithTimeout(context.Background(), electTimeout)
	defer cancel()
	if err := until(ctx, func() error { return r.failOver(old) }); err != nil {
		r.fail(err)
	}
	return old
}

// failOver is called until it returns nil. A failover can be rejected or aborted, so the request
// may need repeating. But repeating it after success would restore the old master:
//
//	the sentinel reports the old master, or the new one does not respond
//	the failover ends
//	SENTINEL FAILOVER makes the old one the master
//
// To avoid that race, the master and the failover state are read from a single reply.
func (r *Replicated) failOver(old *RedisServer) error {
	port, inProgress, err := r.watched()
	if err != nil {
		return err
	}
	switch isOld := port == strconv.Itoa(old.port); {
	case isOld && !inProgress:
		_, err := r.Sentinels[0].Do("SENTINEL", "FAILOVER", Service)
		return errors.Join(errors.New("failover requested but not complete"), err)
	case !isOld && inProgress: // an automatic failover happened just before the request
		return errors.New("the new master is being replaced")
	}
	return r.hasMoved(old)
}

// watched returns the master's port and whether a failover is in progress, according to the first
// sentinel.
func (r *Replicated) watched() (port string, inProgress bool, err error) {
	reply, err := r.Sentinels[0].Do("SENTINEL", "MASTER", Service)
	if err != nil {
		return "", false, err
	}
	fields, _ := reply.([]any)
	for i := 0; i+1 < len(fields); i += 2 {
		switch value, _ := fields[i+1].(string); fields[i] {
		case "port":
			port = value
		case "flags":
			inProgress = strings.Contains(value, "failover_in_progress")
		}
	}
	return port, inProgress, nil
}

// Moved waits until all running sentinels have replaced old as the master. A client may ask any of
// them, and would keep a connection to the old master.
func (r *Replicated) Moved(old *RedisServer) {
	ctx, cancel := context.WithTimeout(context.Background(), electTimeout)
	defer cancel()
	if err := r.moved(ctx, old); err != nil {
		r.fail(err)
	}
}

func (r *Replicated) moved(ctx context.Context, old *RedisServer) error {
	return until(ctx, func() error {
		for _, s := range r.Sentinels {
			if !s.isRunning() {
				continue
			}
			if now, err := r.masterAt(s); err != nil || now == old {
				return errors.Join(errors.New("a sentinel has no other master yet"), err)
			}
		}
		return r.hasMoved(old)
	})
}

func (r *Replicated) hasMoved(old *RedisServer) error {
	now, err := r.master()
	if err != nil {
		return err
	}
	if now == old {
		return errors.New("there is no other master yet")
	}
	info, err := now.info("replication")
	if err == nil && info["role"] != "master" {
		return errors.New("the elected node is not a master yet")
	}
	return err
}

// settled waits until all replicas are online and every sentinel knows every node and sentinel.
func (r *Replicated) settled(ctx context.Context) error { return until(ctx, r.isSettled) }

// Whole returns an error unless all replicas of the current master are online. A machine stall can
// trigger a failover, after which the sentinels take eight seconds to reconfigure the old master.
func (r *Replicated) Whole() error {
	master, err := r.master()
	if err != nil {
		return err
	}
	return r.checkReplicas(master)
}

func (r *Replicated) checkReplicas(master *RedisServer) error {
	info, err := master.info("replication")
	if err != nil {
		return err
	}
	online := 0
	for key, value := range info {
		if strings.HasPrefix(key, "slave") && strings.Contains(value, "state=online") {
			online++
		}
	}
	if online < len(r.Nodes)-1 {
		return fmt.Errorf("%d of %d replicas are online", online, len(r.Nodes)-1)
	}
	return nil
}

func (r *Replicated) isSettled() error {
	master, err := r.master()
	if err != nil {
		return err
	}
	if err := r.checkReplicas(master); err != nil {
		return err
	}
	for _, s := range r.Sentinels {
		info, err := s.info("sentinel")
		if err != nil {
			return err
		}
		line := info["master0"]
		want := fmt.Sprintf("status=ok,address=%s,slaves=%d,sentinels=%d", master.Addr(), len(r.Nodes)-1, len(r.Sentinels))
		if !strings.HasSuffix(line, want) {
			return fmt.Errorf("a sentinel reports %q, want %q", line, want)
		}
	}
	return nil
}

// Tell retries an idempotent command until it gets a reply. Sentinels close all connections of a
// server when they change its role.
func (r *Replicated) Tell(s *RedisServer, args ...string) {
	ctx, cancel := context.WithTimeout(context.Background(), electTimeout)
	defer cancel()
	err := until(ctx, func() error {
		_, err := s.Do(args...)
		if replyErr := ReplyError(""); errors.As(err, &replyErr) {
			r.fail(fmt.Errorf("%v at %s: %w", args, s.Addr(), err))
			return nil
		}
		return err
	})
	if err != nil {
		r.fail(fmt.Errorf("%v at %s: %w", args, s.Addr(), err))
	}
}

// until polls condition until it returns nil or ctx ends.
func until(ctx context.Context, condition func() error) error {
	for {
		err := condition()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(5 * time.Millisecond):
		}
	}
}
